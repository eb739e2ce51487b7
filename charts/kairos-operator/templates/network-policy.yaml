{{- if .Values.networkPolicy.enabled }}
{{- range include "kairos-operator.controllers" . | fromJsonArray }}
---
# Allows connections to the API server, whose address is known without DNS, and from clients that
# scrape the metrics. Network plugins always allow the probes of the kubelet.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .name }}
  namespace: {{ toYaml $.Release.Namespace }}
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" .name) | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: {{ .name }}
  policyTypes: [Ingress, Egress]
  ingress:
  - ports:
    - port: admin
    {{- with $.Values.networkPolicy.metricsFrom }}
    from:
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- if eq .name "artifact-controller" }}
  # The nginx file server asks here whether a client is a running exporter.
  - ports:
    - port: 8081
    from:
    - namespaceSelector: {}
      podSelector:
        matchLabels:
          app.kubernetes.io/name: kairos-operator-nginx
  {{- end }}
  egress:
  - ports:
    {{- range $.Values.networkPolicy.apiServerPorts }}
    - port: {{ . }}
    {{- end }}
{{- end }}
{{- end }}
