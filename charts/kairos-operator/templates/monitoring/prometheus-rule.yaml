{{- /* alerts/KEY.yaml is the `spec` of a PrometheusRule, and also a rule file for Prometheus. It is
not a template, because its annotations contain Prometheus templates. */}}
{{- $files := list }}
{{- $expected := list }}
{{- if .Values.prometheusRule.enabled }}
{{- range include "kairos-operator.controllers" . | fromJsonArray }}
{{- $files = append $files (dict "name" .name "alerts" ($.Files.Get (printf "alerts/%s.yaml" .key))) }}
{{- $expected = append $expected .name }}
{{- end }}
{{- end }}
{{- /* The rules about all controllers must not miss one that is disabled. */}}
{{- if $files }}
{{- $alerts := .Files.Get "alerts/controllers.yaml" }}
{{- $alerts = replace "nodeop-controller|upgrade-controller|artifact-controller|node-labeller" (join "|" $expected) $alerts }}
{{- range include "kairos-operator.names" . | fromYaml }}
{{- if not (has . $expected) }}
{{- $alerts = regexReplaceAll (printf " *or absent.*%s.*\n" .) $alerts "" }}
{{- end }}
{{- end }}
{{- $files = append $files (dict "name" "kairos-operator" "alerts" $alerts) }}
{{- end }}
{{- range $files }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .name }}
  namespace: {{ toYaml $.Release.Namespace }}
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" .name "labels" $.Values.prometheusRule.labels) | nindent 4 }}
spec:
  {{- .alerts | replace "runbook_url: docs/" (printf "runbook_url: %sdocs/" $.Values.prometheusRule.runbooksPrefix) | nindent 2 }}
{{- end }}
