# Helm values that keep the operator's tokens and its builds off the workers. See docs/install.md.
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
