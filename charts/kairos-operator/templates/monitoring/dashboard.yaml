{{- /* The overview is installed along with any other dashboard. */}}
{{- $boards := list }}
{{- if .Values.dashboards.enabled }}
{{- $boards = include "kairos-operator.controllers" . | fromJsonArray }}
{{- end }}
{{- if $boards }}
{{- $boards = append $boards (dict "key" "overview" "name" "kairos-operator") }}
{{- end }}
{{- range $boards }}
{{- $path := printf "dashboards/%s.json" .key }}
{{- $content := $.Files.Get $path }}
{{- if $content }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .name }}-dashboard
  namespace: {{ toYaml $.Release.Namespace }}
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" .name "labels" $.Values.dashboards.labels) | nindent 4 }}
  {{- with $.Values.dashboards.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  kairos-{{ .key }}.json: {{ $content | toJson }}
{{- end }}
{{- end }}
