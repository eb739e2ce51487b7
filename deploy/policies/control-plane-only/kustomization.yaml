# Keeps the operator's tokens and its builds off the workers. See docs/install.md.
# List this component after those of the controllers.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {kind: Deployment, labelSelector: app.kubernetes.io/part-of=kairos-operator}
  patch: |
    - op: add
      path: /spec/template/spec/affinity/nodeAffinity
      value:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms:
          - matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
# The CronJob of automatic updates or of the weekly rebuild, if it is among the resources.
- target: {kind: CronJob, name: kairos-auto-update.*}
  patch: |
    - op: add
      path: /spec/jobTemplate/spec/template/spec/affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution
      value:
        nodeSelectorTerms:
        - matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
# A node that builds or tests an image decides what the other nodes boot.
- target: {kind: Deployment, name: artifact-controller}
  patch: |
    - op: add
      path: /spec/template/spec/containers/0/args/-
      value: >-
        --builder-tolerations=[{"key":"node-role.kubernetes.io/control-plane","operator":"Exists"},
        {"key":"node-role.kubernetes.io/master","operator":"Exists"},
        {"key":"CriticalAddonsOnly","operator":"Exists"}]
    - op: add
      path: /spec/template/spec/containers/0/args/-
      value: >-
        --builder-affinity={"nodeAffinity":{"requiredDuringSchedulingIgnoredDuringExecution":{"nodeSelectorTerms":
        [{"matchExpressions":[{"key":"node-role.kubernetes.io/control-plane","operator":"Exists"}]}]}}}
