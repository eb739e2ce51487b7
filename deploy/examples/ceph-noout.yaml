# Keeps Ceph from moving the data of a node that reboots, during a rollout that sets
# beforeFirstNode: {cronJob: ceph-set-noout}
# afterLastNode: {cronJob: ceph-unset-noout}
# It needs Rook's toolbox, and has not been run with Ceph. Bind the ClusterRole ceph-noout to the
# ServiceAccount default/ceph-noout, with a RoleBinding in the namespace rook-ceph.
# While the flag is set, Ceph reports HEALTH_WARN, so a health check for HEALTH_OK would wait forever.
# If you delete the upgrade during the rollout, the second Job does not run, so unset the flag yourself.
apiVersion: batch/v1
kind: CronJob
metadata: {name: ceph-set-noout, namespace: default}
spec:
  schedule: "0 3 * * *"
  suspend: true                # runs only when a rollout asks for it
  jobTemplate:
    spec:
      backoffLimit: 4
      activeDeadlineSeconds: 900
      template:
        spec:
          restartPolicy: Never
          serviceAccountName: ceph-noout
          containers:
          - name: ceph
            image: registry.k8s.io/kubectl:v1.34.3
            command: [kubectl, --namespace=rook-ceph, exec, deployment/rook-ceph-tools, --, ceph, osd, set, noout]
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: ceph-unset-noout, namespace: default}
spec:
  schedule: "0 3 * * *"
  suspend: true                # runs only when a rollout asks for it
  jobTemplate:
    spec:
      backoffLimit: 4
      activeDeadlineSeconds: 900
      template:
        spec:
          restartPolicy: Never
          serviceAccountName: ceph-noout
          containers:
          - name: ceph
            image: registry.k8s.io/kubectl:v1.34.3
            command: [kubectl, --namespace=rook-ceph, exec, deployment/rook-ceph-tools, --, ceph, osd, unset, noout]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: ceph-noout, namespace: default}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: ceph-noout}
rules:
- {apiGroups: [apps], resources: [deployments], resourceNames: [rook-ceph-tools], verbs: [get]}
- {apiGroups: [""], resources: [pods], verbs: [get, list]}
- {apiGroups: [""], resources: [pods/exec], verbs: [get, create]}
