# Made from charts/kairos-operator by `cargo xtask generate`; edits here are lost.
# Prometheus scrapes /metrics here, without authentication. SECURITY.md says what they reveal.
apiVersion: v1
kind: Service
metadata:
  name: artifact-controller
  namespace: kairos-operator
  labels:
    app.kubernetes.io/name: artifact-controller
    app.kubernetes.io/part-of: kairos-operator
    app.kubernetes.io/version: 0.1.0
spec:
  selector:
    app.kubernetes.io/name: artifact-controller
  ports:
  - name: metrics
    port: 8080
    targetPort: admin
  # The nginx file server asks here whether a client is a running exporter.
  - name: upload-check
    port: 8081
