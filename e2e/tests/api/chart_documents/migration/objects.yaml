# A user's objects, with the statuses that the Go operator v0.5.1 writes.
apiVersion: operator.kairos.io/v1alpha1
kind: NodeOp
metadata: {name: done, finalizers: [nodeop-reboot.kairos.io/clusterrolebinding]}
spec: {command: [run], jobTTLSecondsAfterFinished: 0, tolerations: [{key: pool, operator: Exists}]}
status:
  phase: Completed
  nodeStatuses:
    simulated-0: {phase: Completed, jobName: done-job, rebootStatus: completed}
    simulated-1: {phase: Completed}
---
apiVersion: operator.kairos.io/v1alpha1
kind: NodeOp
metadata: {name: under-way, finalizers: [nodeop-reboot.kairos.io/clusterrolebinding]}
spec: {command: [run]}
status:
  phase: Running
  nodeStatuses:
    simulated-0: {phase: Running, jobName: old-job, rebootStatus: not-requested}
    simulated-1: {phase: Pending}
---
# The first failure sets the phase, although the other nodes continue.
apiVersion: operator.kairos.io/v1alpha1
kind: NodeOp
metadata: {name: continues, finalizers: [nodeop-reboot.kairos.io/clusterrolebinding]}
spec: {command: [run], cordon: true, drainOptions: {enabled: true}}
status:
  phase: Failed
  nodeStatuses:
    simulated-0: {phase: Failed, jobName: failed-job, rebootStatus: not-requested}
    simulated-1: {phase: Draining, drainStartedAt: "2027-01-01T00:00:00Z"}
---
apiVersion: operator.kairos.io/v1alpha1
kind: NodeOp
metadata: {name: rebooting, finalizers: [nodeop-reboot.kairos.io/clusterrolebinding]}
spec: {command: [run], rebootOnSuccess: true}
status:
  phase: Running
  nodeStatuses:
    simulated-0: {phase: Completed, jobName: finished-job, rebootStatus: pending}
---
apiVersion: operator.kairos.io/v1alpha1
kind: NodeOpUpgrade
metadata: {name: up}
spec: {image: "quay.io/kairos/opensuse:v3.6.0", jobTTLSecondsAfterFinished: 604800}
status: {phase: Completed, nodeOpName: up}
---
apiVersion: operator.kairos.io/v1alpha1
kind: NodeOpUpgrade
metadata: {name: three-at-once}
spec: {image: "quay.io/kairos/opensuse:v3.6.0", concurrency: 3}
status: {phase: Completed, nodeOpName: three-at-once}
---
apiVersion: operator.kairos.io/v1alpha1
kind: NodeOpUpgrade
metadata: {name: no-system}
spec: {image: "quay.io/kairos/opensuse:v3.6.0", upgradeActive: false}
status: {phase: Failed, message: nothing to upgrade}
---
apiVersion: build.kairos.io/v1alpha2
kind: OSArtifact
metadata: {name: built}
spec:
  image: {ref: "quay.io/kairos/hadron:v1"}
  artifacts: {cloudImage: true, disk: {bootActive: true, stateSlots: 2}}
status: {phase: Ready}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: built-artifacts, labels: {build.kairos.io/artifact: built}}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
---
apiVersion: v1
kind: Secret
metadata: {name: signing-keys}
stringData: {db.key: only copy}
