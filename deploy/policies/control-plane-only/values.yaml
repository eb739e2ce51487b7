# Helm values that keep builds off the workers, and the controllers even if they have a nodeSelector.
# See docs/install.md.
defaults:
  affinity: &control-plane
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms:
        - matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
# A node that builds or tests an image decides what the other nodes boot.
artifact:
  builder:
    affinity: *control-plane
    tolerations:
    - {key: node-role.kubernetes.io/control-plane, operator: Exists}
    - {key: node-role.kubernetes.io/master, operator: Exists}
    - {key: CriticalAddonsOnly, operator: Exists}
