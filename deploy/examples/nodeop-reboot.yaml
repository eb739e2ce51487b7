apiVersion: operator.kairos.io/v1alpha1
kind: NodeOp
metadata: {name: patch-and-reboot, namespace: default}
spec:
  command: ["sh", "-c", "echo patched > /host/usr/local/patched"]  # /usr/local survives a reboot
  concurrency: 1
  stopOnFailure: true
  drainOptions: {enabled: true, timeoutSeconds: 600}  # evicts Pods within their PodDisruptionBudgets
  rebootOnSuccess: true                               # the next node starts when this one is back and verified
  rebootTimeoutSeconds: 900
  verify:
    command: ["test", "-e", "/host/usr/local/patched"]
