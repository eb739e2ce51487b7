# A copy of the example of commit 5f20403a, as users have it. Only this line differs.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: default
secretGenerator:
- name: cloud-config  # each copy of this directory needs its own name
  files: [config.yaml]
  literals: [revision=1]  # in Git, raise it whenever you edit nodeop.yaml
  options: {immutable: true}
resources: [nodeop.yaml]
configurations: [names.yaml]
replacements:  # the name decides the label, the NodeOp, and the file on the node
- source: {kind: Secret}
  targets:
  - select: {}
    fieldPaths: ["metadata.labels.[app.kubernetes.io/name]"]
    options: {create: true}
  - select: {kind: NodeOp}
    fieldPaths: [metadata.name, "spec.env.[name=NAME].value", spec.volumes.0.secret.secretName]
