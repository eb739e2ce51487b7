# A server that misses a kernel module in v3.7.0, and a client that logs each answer. The test adds
# the Service, and replaces SHOP_IP with its address.
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      terminationGracePeriodSeconds: 1
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: DoesNotExist}]
      containers:
      - name: main
        image: busybox
        envFrom: [{configMapRef: {name: scripts}}]
        command: [sh, -c, 'if grep -q v3.7.0 /host-etc/kairos-release; then exit 1; fi; eval "$SERVE"']
        startupProbe: {tcpSocket: {port: 80}, periodSeconds: 1, failureThreshold: 600}
        volumeMounts: [{name: etc, mountPath: /host-etc, readOnly: true}]
      volumes: [{name: etc, hostPath: {path: /etc}}]
---
apiVersion: v1
kind: Pod
metadata: {name: customer}
spec:
  nodeName: control-1
  containers:
  - name: main
    image: busybox
    command: [sh, -c, 'while sleep 1; do timeout 5 wget -qO- http://SHOP_IP/ || echo failed; done >> /answers/shop']
    volumeMounts: [{name: answers, mountPath: /answers}]
  volumes: [{name: answers, hostPath: {path: /answers, type: DirectoryOrCreate}}]
