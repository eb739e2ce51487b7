# A database that cannot leave its node, because its PodDisruptionBudget allows no eviction.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: database, namespace: default}
spec:
  selector: {matchLabels: {app: database}}
  template:
    metadata: {labels: {app: database}}
    spec:
      nodeSelector: {kubernetes.io/hostname: worker-2}
      terminationGracePeriodSeconds: 1
      containers: [{name: database, image: busybox, command: [sleep, "100000"]}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: database, namespace: default}
spec: {minAvailable: 1, selector: {matchLabels: {app: database}}}
