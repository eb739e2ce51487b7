{{- if .Values.labeller.enabled }}
{{- if eq .Values.labeller.detect.namespace .Release.Namespace }}
{{- fail "labeller.detect.namespace must not be the namespace of the chart, because Pods in it may mount host directories; choose another one" }}
{{- end }}
{{- if .Values.labeller.detect.createNamespace }}
# For detection Pods only. They mount host directories, which requires the privileged Pod Security
# level, so anyone who may create Pods here has root on every node.
apiVersion: v1
kind: Namespace
metadata:
  name: {{ toYaml .Values.labeller.detect.namespace }}
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" "node-labeller" "labels" (dict "pod-security.kubernetes.io/enforce" "privileged")) | nindent 4 }}
{{- end }}
{{- end }}
