apiVersion: operator.kairos.io/v1alpha1
kind: NodeOp
metadata: {name: hello, namespace: default}
spec:
  # /host is the root of the node.
  command: [sh, -c, "echo hello from $NODE_NAME && cat /host/etc/kairos-release"]
  concurrency: 2       # up to two nodes at a time; all nodes, because there is no nodeSelector
  stopOnFailure: true
