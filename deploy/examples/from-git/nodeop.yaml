apiVersion: operator.kairos.io/v1alpha1
kind: NodeOp
metadata: {name: tune}  # the name of the ConfigMap
spec:
  command:
  - sh
  - -ec
  # sed removes the byte order mark and the carriage returns of a file that was saved on Windows.
  - |
    sed "1s/^`printf '\357\273\277'`//; s/`printf '\r'`$//" /scripts/tune.sh > /tmp/tune.sh
    exec sh -e /tmp/tune.sh
  volumes: [{name: scripts, configMap: {name: tune}}]
  volumeMounts: [{name: scripts, mountPath: /scripts}]
  nodeSelector:
    matchLabels: {kairos.io/managed: "true"}
  includeNewNodes: true
  concurrency: 1
  stopOnFailure: true
