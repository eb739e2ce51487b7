# The example of docs/configuration.md with a bad setting, for one worker.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../../deploy/examples/configuration]
secretGenerator:
- {name: cloud-config, namespace: default, behavior: merge, files: [config.yaml]}
patches:
- target: {kind: NodeOp}
  patch: |
    - {op: add, path: /spec/nodeSelector/matchLabels/kubernetes.io~1hostname, value: worker-1}
