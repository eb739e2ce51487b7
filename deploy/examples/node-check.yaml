apiVersion: apps/v1
kind: DaemonSet
metadata: {name: node-check, namespace: default}
spec:
  selector:
    matchLabels: {app: node-check}
  template:
    metadata:
      labels: {app: node-check}
    spec:
      tolerations: [{operator: Exists}]
      terminationGracePeriodSeconds: 1
      automountServiceAccountToken: false
      volumes: [{name: host, hostPath: {path: /}}]
      containers:
      - name: check
        image: busybox:1.37
        command: [sleep, infinity]
        volumeMounts: [{name: host, mountPath: /host, readOnly: true, mountPropagation: HostToContainer}]
        readinessProbe:
          timeoutSeconds: 10
          exec:
            command: [sh, -c, "test -e /host/dev/ttyUSB0"]  # your check
