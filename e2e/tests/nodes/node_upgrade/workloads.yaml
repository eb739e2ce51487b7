# A database on local volumes, as the default storage class of k3s provides them. The test adds the
# volumes.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: main
        image: busybox
        command: [sleep, "100000"]
        readinessProbe: {exec: {command: ["true"]}, initialDelaySeconds: 15, periodSeconds: 5, timeoutSeconds: 30}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], storageClassName: "", resources: {requests: {storage: 1Mi}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: db}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: db}}}
---
# Starts more slowly than a test node upgrades, and has no PodDisruptionBudget. The drain of the
# first worker puts both replicas on the second.
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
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
        command: [sleep, "100000"]
        readinessProbe: {exec: {command: ["true"]}, initialDelaySeconds: 20, periodSeconds: 5, timeoutSeconds: 30}
---
# Stands for a storage or network agent that misses a kernel module in v3.7.0.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: main
        image: busybox
        command: [sh, -c, "if grep -q v3.7.0 /host-etc/kairos-release; then exit 1; fi; sleep 100000"]
        volumeMounts: [{name: etc, mountPath: /host-etc, readOnly: true}]
      volumes: [{name: etc, hostPath: {path: /etc}}]
---
# Belongs to no Deployment, like the ReplicaSets of Argo Rollouts.
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: api}
spec:
  replicas: 2
  selector: {matchLabels: {app: api}}
  template:
    metadata: {labels: {app: api}}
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
        command: [sleep, "100000"]
