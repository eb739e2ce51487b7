{{- if .Values.labeller.enabled }}
# Detection Pods use no network.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: deny-all
  namespace: {{ toYaml .Values.labeller.detect.namespace }}
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" "node-labeller") | nindent 4 }}
spec:
  podSelector: {}
  policyTypes: [Ingress, Egress]
{{- end }}
