{{- range include "kairos-operator.controllers" . | fromJsonArray }}
---
{{- if eq .key "nodeop" }}
# Grants access to two Leases: one for leader election, and the control-plane lock.
{{- else }}
# Grants access to the leader election Lease.
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ .name }}
  namespace: {{ toYaml $.Release.Namespace }}
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" .name) | nindent 4 }}
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  # RBAC cannot restrict create by resource name.
  verbs: [create]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [{{ .name }}{{ if eq .key "nodeop" }}, nodeop-control-plane{{ end }}]
  verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ .name }}
  namespace: {{ toYaml $.Release.Namespace }}
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" .name) | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ .name }}
{{ include "kairos-operator.subjects" (dict "name" .name "namespace" $.Release.Namespace) }}
{{- if eq .key "nodeop" }}
---
# Grants permission to read the heartbeats of kubelets. A control-plane node that has just died still
# looks Ready, but no longer renews its Lease.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ .name }}
  namespace: kube-node-lease
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" .name) | nindent 4 }}
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ .name }}
  namespace: kube-node-lease
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" .name) | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ .name }}
{{ include "kairos-operator.subjects" (dict "name" .name "namespace" $.Release.Namespace) }}
{{- end }}
{{- end }}
