# Reboots all nodes. Each node starts only after the storage has recovered. Remove the health check
# for any storage system that you do not use.
apiVersion: operator.kairos.io/v1alpha1
kind: NodeOp
metadata: {name: reboot-with-storage, namespace: default}
spec:
  command: ["true"]
  drainOptions: {enabled: true}
  rebootOnSuccess: true
  healthChecks:
  - apiVersion: longhorn.io/v1beta2   # Longhorn
    kind: Volume
    namespace: longhorn-system
    expression: object.status.robustness != 'degraded' && object.status.robustness != 'faulted'
  - apiVersion: ceph.rook.io/v1       # Ceph, installed by Rook
    kind: CephCluster
    namespace: rook-ceph
    expression: object.status.ceph.health == 'HEALTH_OK'
