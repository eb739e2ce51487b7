apiVersion: operator.kairos.io/v1alpha1
kind: NodeOp
metadata: {name: tune}  # the name of the ConfigMap
spec:
  command: [sh, -e, /scripts/tune.sh]
  volumes: [{name: scripts, configMap: {name: tune}}]
  volumeMounts: [{name: scripts, mountPath: /scripts}]
  nodeSelector:
    matchLabels: {kairos.io/managed: "true"}
  includeNewNodes: true
  concurrency: 1
  stopOnFailure: true
