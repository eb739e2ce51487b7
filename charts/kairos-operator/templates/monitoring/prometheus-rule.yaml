{{- /* alerts/KEY.yaml is the `spec` of a PrometheusRule, and also a rule file for Prometheus. It is
not a template, because its annotations contain Prometheus templates. */}}
{{- range include "kairos-operator.controllers" . | fromJsonArray }}
{{- $alerts := $.Files.Get (printf "alerts/%s.yaml" .key) }}
{{- if and .settings.prometheusRule $alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .name }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" .name "labels" $.Values.prometheusRule.labels) | nindent 4 }}
spec:
  {{- $alerts | replace "runbook_url: docs/" (printf "runbook_url: %sdocs/" $.Values.prometheusRule.runbooksPrefix) | nindent 2 }}
{{- end }}
{{- end }}
