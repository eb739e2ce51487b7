# The fields and defaults of NodeOps and NodeOpUpgrades in v0.5.1 of the Go operator. Everything
# else is accepted.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: nodeops.operator.kairos.io
spec:
  group: operator.kairos.io
  names: {kind: NodeOp, plural: nodeops}
  scope: Namespaced
  versions:
  - name: v1alpha1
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
            required: [command]
            properties:
              backoffLimit: {type: integer}
              command: {type: array, items: {type: string}}
              concurrency: {type: integer, default: 0}
              cordon: {type: boolean, default: false}
              drainOptions:
                type: object
                properties:
                  deleteEmptyDirData: {type: boolean, default: false}
                  enabled: {type: boolean, default: false}
                  force: {type: boolean, default: false}
                  gracePeriodSeconds: {type: integer}
                  ignoreDaemonSets: {type: boolean, default: true}
                  timeoutSeconds: {type: integer}
              hostMountPath: {type: string, default: /host}
              image: {type: string}
              imagePullSecrets: &any-list {type: array, items: {type: object, x-kubernetes-preserve-unknown-fields: true}}
              jobTTLSecondsAfterFinished: {type: integer}
              nodeSelector: &any {type: object, x-kubernetes-preserve-unknown-fields: true}
              preflight: *any
              preflightResources: *any
              rebootOnSuccess: {type: boolean, default: false}
              rebootResources: *any
              resources: *any
              stopOnFailure: {type: boolean, default: false}
              tolerations: *any-list
              uncordonOnFailure: {type: boolean, default: false}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: nodeopupgrades.operator.kairos.io
spec:
  group: operator.kairos.io
  names: {kind: NodeOpUpgrade, plural: nodeopupgrades}
  scope: Namespaced
  versions:
  - name: v1alpha1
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
            required: [image]
            properties:
              concurrency: {type: integer, default: 0}
              debug: {type: boolean}
              excludePaths: {type: array, items: {type: string}}
              force: {type: boolean}
              image: {type: string}
              imagePullSecrets: {type: array, items: {type: object, x-kubernetes-preserve-unknown-fields: true}}
              jobTTLSecondsAfterFinished: {type: integer}
              nodeSelector: &any {type: object, x-kubernetes-preserve-unknown-fields: true}
              preflightResources: *any
              rebootResources: *any
              resources: *any
              stopOnFailure: {type: boolean}
              uncordonOnFailure: {type: boolean}
              upgradeActive: {type: boolean}
              upgradeRecovery: {type: boolean}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: osartifacts.build.kairos.io
spec:
  group: build.kairos.io
  names: {kind: OSArtifact, plural: osartifacts}
  scope: Namespaced
  versions:
  - name: v1alpha2
    served: true
    storage: true
    subresources: {status: {}}
    schema:
      openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}
