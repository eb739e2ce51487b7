# Posts the result of a rollout that sets
# afterLastNode: {cronJob: notify}
# The Secret `webhook` has the address in its key `url`. The body is a JSON object with the field `text`.
apiVersion: batch/v1
kind: CronJob
metadata: {name: notify, namespace: default}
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
          - name: post
            image: quay.io/curl/curl:8.16.0
            env:
            - name: URL
              valueFrom: {secretKeyRef: {name: webhook, key: url}}
            command:
            - sh
            - -ec
            - |
              text="$ROLLOUT_OBJECT: $ROLLOUT_RESULT"
              if [ "$ROLLOUT_RESULT" = Failed ]; then
                text="$text with $ROLLOUT_REASON${ROLLOUT_FAILED_NODES:+ on $ROLLOUT_FAILED_NODES}"
              fi
              # The address is a secret, so it is not an argument.
              echo "url = $URL" | curl --config - --fail --silent --show-error --max-time 30 \
                --header "Content-Type: application/json" --data "{\"text\": \"$text\"}"
