# An upgrade for three k3s servers with etcd and Longhorn. It needs the CronJob in etcd-snapshot.yaml.
# Without Longhorn, remove the health check and the ClusterRole. Neither has run with the real Longhorn.
apiVersion: operator.kairos.io/v1alpha1
kind: NodeOpUpgrade
metadata: {name: kairos, namespace: default}
spec:
  image: quay.io/kairos/hadron:v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1  # Renovate edits this line
  paused: true                 # remove this line after you have read the preview
  includeNewNodes: true        # a machine that you replace is upgraded too
  maintenanceWindows:
  - {schedule: "0 22 * * 0", timeZone: Europe/Berlin, duration: 4h}
  beforeFirstNode: {cronJob: etcd-snapshot}
  healthChecks:                # the next node waits until every volume has all its replicas again
  - apiVersion: longhorn.io/v1beta2
    kind: Volume
    namespace: longhorn-system
    expression: object.status.robustness != 'degraded' && object.status.robustness != 'faulted'
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: longhorn-health-check
  labels: {operator.kairos.io/health-checks: "true"}
rules:
- {apiGroups: [longhorn.io], resources: [volumes], verbs: [get, list]}
