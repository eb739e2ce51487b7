# Keeps builds off the workers. See docs/install.md.
# List this component after those of the controllers.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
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
