{{- range include "kairos-operator.controllers" . | fromJsonArray }}
---
# Prometheus scrapes /metrics here, without authentication. SECURITY.md says what they reveal.
apiVersion: v1
kind: Service
metadata:
  name: {{ .name }}
  namespace: {{ toYaml $.Release.Namespace }}
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" .name) | nindent 4 }}
spec:
  selector:
    app.kubernetes.io/name: {{ .name }}
  ports:
  - name: metrics
    port: 8080
    targetPort: admin
  {{- if eq .name "artifact-controller" }}
  # The nginx file server asks here whether a client is a running exporter.
  - name: upload-check
    port: 8081
  {{- end }}
{{- end }}
