# Made from charts/kairos-operator by `cargo xtask generate`; edits here are lost.
# Grants only permissions that the controller uses. With permission to create NodeOps, anyone who
# has its token can run commands as root on every node.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kairos-upgrade-controller
  labels:
    app.kubernetes.io/name: upgrade-controller
    app.kubernetes.io/part-of: kairos-operator
    app.kubernetes.io/version: 0.1.0
rules:
- apiGroups: [operator.kairos.io]
  resources: [nodeopupgrades]
  # patch: an annotation records the end of an upgrade, so that it stays finished after a restore.
  verbs: [get, list, watch, patch]
- apiGroups: [operator.kairos.io]
  resources: [nodeconfigs]
  verbs: [get, list, watch]
- apiGroups: [operator.kairos.io]
  resources: [nodeopupgrades/status, nodeconfigs/status]
  verbs: [patch]
- apiGroups: [operator.kairos.io]
  # The admission plugin OwnerReferencesPermissionEnforcement requires this permission, because the
  # NodeOp blocks the deletion of its owner.
  resources: [nodeopupgrades/finalizers, nodeconfigs/finalizers]
  verbs: [update]
- apiGroups: [operator.kairos.io]
  resources: [nodeops]
  # patch, delete: an edit of its owner updates or replaces a NodeOp.
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [events.k8s.io]
  resources: [events]
  # patch: counts the repeats of an Event.
  verbs: [create, patch]
- apiGroups: [coordination.k8s.io]
  # While the Go operator holds this Lease, in any namespace, this controller stays on standby.
  resources: [leases]
  resourceNames: [ce9721c3.kairos.io]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: kairos-upgrade-controller
  labels:
    app.kubernetes.io/name: upgrade-controller
    app.kubernetes.io/part-of: kairos-operator
    app.kubernetes.io/version: 0.1.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: kairos-upgrade-controller
subjects:
- kind: ServiceAccount
  name: upgrade-controller
  namespace: kairos-operator
