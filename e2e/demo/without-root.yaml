# The objects of the demo without root. Only an API server runs, so the status is set here too.
apiVersion: v1
kind: Node
metadata:
  name: control-plane
  labels: {kairos.io/managed: "true", kairos.io/release: v4.0.3, node-role.kubernetes.io/control-plane: ""}
status:
  conditions: [{type: Ready, status: "True"}]
  nodeInfo: {bootID: first, operatingSystem: linux, architecture: amd64}
---
apiVersion: v1
kind: Node
metadata: {name: worker-1, labels: {kairos.io/managed: "true", kairos.io/release: v4.0.3}}
status:
  conditions: [{type: Ready, status: "True"}]
  nodeInfo: {bootID: first, operatingSystem: linux, architecture: amd64}
---
apiVersion: v1
kind: Node
metadata: {name: worker-2, labels: {kairos.io/managed: "true", kairos.io/release: v4.0.3}}
status:
  conditions: [{type: Ready, status: "True"}]
  nodeInfo: {bootID: first, operatingSystem: linux, architecture: amd64}
---
apiVersion: v1
kind: Node
metadata: {name: worker-3, labels: {kairos.io/managed: "true", kairos.io/release: v4.0.3}}
status:
  conditions: [{type: Ready, status: "True"}]
  nodeInfo: {bootID: first, operatingSystem: linux, architecture: amd64}
---
# Without it, the API server rejects all Pods.
apiVersion: v1
kind: ServiceAccount
metadata: {name: default, namespace: default}
---
apiVersion: v1
kind: Pod
metadata:
  name: database-0
  namespace: default
  labels: {app: database}
  ownerReferences:
  - {apiVersion: apps/v1, kind: StatefulSet, name: database, uid: database, controller: true}
spec: {nodeName: worker-2, containers: [{name: database, image: postgres}]}
status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: database, namespace: default}
spec: {minAvailable: 1, selector: {matchLabels: {app: database}}}
status:
  observedGeneration: 1
  expectedPods: 1
  desiredHealthy: 1
  currentHealthy: 1
  disruptionsAllowed: 0
