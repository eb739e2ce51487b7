{{- $labels := dict "app.kubernetes.io/name" "kairos-operator" "app.kubernetes.io/managed-by" .Release.Service "of" "go-operator" | toJson }}
{{- if .Values.namespace.create }}
apiVersion: v1
kind: Namespace
metadata:
  name: {{ .Release.Namespace }}
  labels: {{ $labels }}
---
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: kairos-operator
  namespace: {{ .Release.Namespace }}
  labels: {{ $labels }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: kairos-operator
  namespace: {{ .Release.Namespace }}
  labels: {{ $labels }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: kairos-operator, app.kubernetes.io/component: operator}
  template:
    metadata:
      labels: {app.kubernetes.io/name: kairos-operator, app.kubernetes.io/component: operator}
    spec:
      serviceAccountName: kairos-operator
      containers:
      - name: manager
        image: quay.io/kairos/operator:v0.5.1
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  # The real name lacks the namespace, but a test installs the chart twice.
  name: kairos-operator-rolebinding-{{ .Release.Namespace }}
  labels: {{ $labels }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: kairos-operator-manager-role}
subjects: [{kind: ServiceAccount, name: kairos-operator, namespace: {{ .Release.Namespace }}}]
