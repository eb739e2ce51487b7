# Stands in for system-upgrade-controller v0.21.1. It is based on a description of its
# manifests, and has only the fields of a Plan that our page names.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: plans.upgrade.cattle.io
spec:
  group: upgrade.cattle.io
  names: {kind: Plan, plural: plans}
  scope: Namespaced
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    schema:
      openAPIV3Schema:
        type: object
        properties:
          status: {type: object, x-kubernetes-preserve-unknown-fields: true}
          spec:
            type: object
            required: [upgrade]
            properties:
              concurrency: {type: integer}
              version: {type: string}
              nodeSelector: {type: object, x-kubernetes-preserve-unknown-fields: true}
              serviceAccountName: {type: string}
              drain:
                type: object
                properties:
                  force: {type: boolean}
              window:
                type: object
                properties:
                  days: {type: array, items: {type: string}}
                  startTime: {type: string}
                  endTime: {type: string}
                  timeZone: {type: string}
              upgrade:
                type: object
                required: [image]
                properties:
                  image: {type: string}
                  command: {type: array, items: {type: string}}
---
apiVersion: v1
kind: Namespace
metadata:
  name: system-upgrade
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: system-upgrade
  namespace: system-upgrade
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: system-upgrade-controller
  namespace: system-upgrade
spec:
  selector:
    matchLabels: {upgrade.cattle.io/controller: system-upgrade-controller}
  template:
    metadata:
      labels: {upgrade.cattle.io/controller: system-upgrade-controller}
    spec:
      serviceAccountName: system-upgrade
      containers:
      - name: system-upgrade-controller
        image: rancher/system-upgrade-controller:v0.21.1
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: system-upgrade-controller
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: system-upgrade
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: system-upgrade-controller}
subjects:
- {kind: ServiceAccount, name: system-upgrade, namespace: system-upgrade}
