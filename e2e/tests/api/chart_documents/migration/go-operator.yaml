# The Deployment and the bindings of the Go operator, as its install.yaml and its controller create them.
apiVersion: v1
kind: Namespace
metadata:
  name: operator-system
  labels: {app.kubernetes.io/name: kairos-operator}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: operator-kairos-operator
  namespace: operator-system
  labels: {of: go-operator}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: kairos-operator}
  template:
    metadata:
      labels: {app.kubernetes.io/name: kairos-operator}
    spec:
      containers:
      - name: manager
        image: quay.io/kairos/operator:v0.5.1
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: operator-kairos-operator-rolebinding, labels: {of: go-operator}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: operator-manager-role}
subjects: [{kind: ServiceAccount, name: operator-kairos-operator, namespace: operator-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: operator-metrics-auth-rolebinding, labels: {of: go-operator}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: operator-metrics-auth-role}
subjects: [{kind: ServiceAccount, name: operator-kairos-operator, namespace: operator-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: kairos-node-labeler, labels: {of: go-operator}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: kairos-node-labeler}
subjects: [{kind: ServiceAccount, name: kairos-node-labeler, namespace: operator-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: nodeop-reboot-done, labels: {of: go-operator}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: nodeop-reboot}
subjects: [{kind: ServiceAccount, name: done-reboot, namespace: default}]
