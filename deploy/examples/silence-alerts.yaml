# Silences the alerts that reboots raise, while a rollout runs that sets
# beforeFirstNode: {cronJob: silence}
# afterLastNode: {cronJob: unsilence}
# Set the address of your Alertmanager and the alerts to silence. The silence ends with the rollout, or
# after four hours. If two rollouts use these CronJobs at once, the first to finish ends both silences.
apiVersion: batch/v1
kind: CronJob
metadata: {name: silence, namespace: default}
spec:
  schedule: "0 3 * * *"
  suspend: true                # runs only when a rollout asks for it
  jobTemplate:
    spec:
      backoffLimit: 4
      activeDeadlineSeconds: 900
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          containers:
          - name: amtool
            image: quay.io/prometheus/alertmanager:v0.28.1
            env:
            - {name: URL, value: "http://alertmanager-operated.monitoring:9093"}
            - {name: CLUSTER, value: ""}  # the label cluster of its alerts, if they have one
            command:
            - sh
            - -ec
            - |
              amtool --alertmanager.url="$URL" silence add --author="kairos-operator/$CLUSTER" --duration=4h \
                --comment="nodes are being rebooted" \
                'alertname=~"KubeNodeNotReady|KubeNodeUnreachable|KubeletInstanceUnreachable"' "cluster=\"$CLUSTER\""
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: unsilence, namespace: default}
spec:
  schedule: "0 3 * * *"
  suspend: true                # runs only when a rollout asks for it
  jobTemplate:
    spec:
      backoffLimit: 4
      activeDeadlineSeconds: 900
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          containers:
          - name: amtool
            image: quay.io/prometheus/alertmanager:v0.28.1
            env:
            - {name: URL, value: "http://alertmanager-operated.monitoring:9093"}
            - {name: CLUSTER, value: ""}  # the label cluster of its alerts, if they have one
            command:
            - sh
            - -ec
            - |
              # After a failure too, so that a node that stays down raises its alerts.
              silences=`amtool --alertmanager.url="$URL" silence query --quiet --created-by="kairos-operator/$CLUSTER"`
              for silence in $silences; do
                amtool --alertmanager.url="$URL" silence expire "$silence"
              done
