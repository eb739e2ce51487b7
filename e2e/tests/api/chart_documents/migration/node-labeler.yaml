# What the Go operator v0.5.1 creates in its own namespace, without an owner.
apiVersion: v1
kind: ServiceAccount
metadata: {name: kairos-node-labeler, labels: {of: go-operator}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: kairos-node-labeler, labels: {app: kairos-node-labeler, of: go-operator}}
spec:
  selector:
    matchLabels: {app: kairos-node-labeler, mode: daemon}
  template:
    metadata:
      labels: {app: kairos-node-labeler, mode: daemon}
    spec:
      containers: [{name: node-labeler, image: "quay.io/kairos/operator-node-labeler:v0.5.1"}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: kairos-node-labeler-simulated-0, labels: {app: kairos-node-labeler, of: go-operator}}
spec:
  template:
    spec:
      restartPolicy: Never
      containers: [{name: node-labeler, image: "quay.io/kairos/operator-node-labeler:v0.5.1"}]
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: ce9721c3.kairos.io, labels: {of: go-operator}}
