# An application with one replica on each worker. It crashes on the releases v4.1.2 and v4.1.4, as
# if they lacked a kernel module that it needs.
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: default}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 10
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: DoesNotExist}]
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: web}}}
      containers:
      - name: web
        image: busybox
        command:
        - sh
        - -c
        - |
          if grep -q 'VERSION=v4.1.[24]' /host-etc/kairos-release; then
            echo "this release lacks a kernel module" && exit 1
          fi
          echo hello > /tmp/index.html
          trap exit TERM
          httpd -f -p 8080 -h /tmp & wait
        # Keeps serving until clients have noticed that the Pod is terminating.
        lifecycle: {preStop: {sleep: {seconds: 3}}}
        readinessProbe: {httpGet: {port: 8080}, timeoutSeconds: 5, periodSeconds: 1}
        volumeMounts: [{name: etc, mountPath: /host-etc, readOnly: true}]
      volumes: [{name: etc, hostPath: {path: /etc}}]
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default}
spec: {selector: {app: web}, ports: [{port: 8080}]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web, namespace: default}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: web}}}
