# Two servers that answer with the name of their Pod, and a client that logs each answer. The test
# adds the Services and the volumes, and replaces CLIENT_IP, WEB_IP and DB_IP with their addresses.
#
# Nothing here depends on the speed of the machine. There is no readiness probe that could time out,
# and the preStop delay lasts until the client's last 60 requests have gone to other Pods.
apiVersion: v1
kind: ConfigMap
metadata: {name: scripts}
data:
  SERVE: mkdir -p /www && hostname > /www/index.html && { httpd -f -h /www & trap exit TERM; wait; }
  DELAY: |
    sleep 5
    until wget -qO /answers "http://CLIENT_IP/${HOSTNAME%%-*}" && ! tail -n 60 /answers | grep -qx "$HOSTNAME"; do
      sleep 1
    done
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 600
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: DoesNotExist}]
      containers:
      - name: main
        image: busybox
        envFrom: [{configMapRef: {name: scripts}}]
        command: [sh, -c, 'eval "$SERVE"']
        lifecycle: {preStop: {exec: {command: [sh, -c, 'eval "$DELAY"']}}}
        startupProbe: {tcpSocket: {port: 80}, periodSeconds: 1, failureThreshold: 600}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: web}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 2
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 600
      containers:
      - name: main
        image: busybox
        envFrom: [{configMapRef: {name: scripts}}]
        command: [sh, -c, 'eval "$SERVE"']
        lifecycle: {preStop: {exec: {command: [sh, -c, 'eval "$DELAY"']}}}
        startupProbe: {tcpSocket: {port: 80}, periodSeconds: 1, failureThreshold: 600}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], storageClassName: "", resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: client, labels: {app: client}}
spec:
  nodeName: control-1
  containers:
  - name: main
    image: busybox
    command:
    - sh
    - -c
    - |
      call() {
        while sleep 0.1; do wget -qO- "http://$2/" || echo failed; done >> "/answers/$1"
      }
      call web WEB_IP &
      call db DB_IP &
      httpd -f -h /answers
    volumeMounts: [{name: answers, mountPath: /answers}]
  volumes: [{name: answers, hostPath: {path: /answers, type: DirectoryOrCreate}}]
