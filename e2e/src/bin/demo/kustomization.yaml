# What the demo installs: the operator, a database and a replicated workload.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../../../../deploy/default
- database.yaml
- web.yaml
patches:
# The demo starts each controller before the step that needs it, because it may still be compiling.
- patch: |
    apiVersion: apps/v1
    kind: Deployment
    metadata: {name: upgrade-controller, namespace: kairos-operator}
    spec: {replicas: 0}
# The node of this controller is upgraded last, and the demo shows the first nodes.
- patch: |
    apiVersion: apps/v1
    kind: Deployment
    metadata: {name: nodeop-controller, namespace: kairos-operator}
    spec: {replicas: 0, template: {spec: {nodeSelector: {kubernetes.io/hostname: worker-3}}}}
# The registry of this cluster has no TLS.
- patch: |
    apiVersion: apps/v1
    kind: Deployment
    metadata: {name: artifact-controller, namespace: kairos-operator}
    spec:
      replicas: 0
      template:
        spec:
          containers:
          - name: artifact-controller
            env: [{name: ALLOW_INSECURE_REGISTRIES, value: "true"}]
