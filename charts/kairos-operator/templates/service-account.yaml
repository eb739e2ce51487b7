{{- range include "kairos-operator.controllers" . | fromJsonArray }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .name }}
  namespace: {{ toYaml $.Release.Namespace }}
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" .name) | nindent 4 }}
{{- end }}
