{{- if .Values.namespace.create }}
apiVersion: v1
kind: Namespace
metadata:
  name: {{ .Release.Namespace }}
  labels: {app.kubernetes.io/name: kairos-operator}
---
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: kairos-operator
  namespace: {{ .Release.Namespace }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: kairos-operator
  namespace: {{ .Release.Namespace }}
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
        image: quay.io/kairos/operator:v0.3.0
