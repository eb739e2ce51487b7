{{- if .Values.labeller.enabled }}
{{- $name := "node-labeller" }}
# Grants permissions on detection Pods, only in their own namespace. Pods there may mount host
# directories, so anyone who has the controller's token can run privileged Pods on every node.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ toYaml .Values.labeller.detect.namespace }}
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" $name) | nindent 4 }}
rules:
- apiGroups: [""]
  resources: [pods]
  verbs: [list, watch, create, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ toYaml .Values.labeller.detect.namespace }}
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" $name) | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
{{ include "kairos-operator.subjects" (dict "name" $name "namespace" .Release.Namespace) }}
{{- end }}
