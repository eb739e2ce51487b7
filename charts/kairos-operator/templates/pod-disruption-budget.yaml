{{- if .Values.podDisruptionBudget.enabled }}
{{- range include "kairos-operator.controllers" . | fromJsonArray }}
---
# With minAvailable and one replica, the drain of its node would never finish.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .name }}
  namespace: {{ toYaml $.Release.Namespace }}
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" .name) | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ .name }}
{{- end }}
{{- end }}
