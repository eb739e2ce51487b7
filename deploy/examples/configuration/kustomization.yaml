# Rolls config.yaml out to the nodes. See docs/configuration.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: default
labels:
- pairs: {app.kubernetes.io/name: cloud-config}
resources: [nodeop.yaml]
secretGenerator:
- name: cloud-config
  files: [config.yaml]
  literals: [revision=1]  # in Git, raise it whenever you edit nodeop.yaml
  options: {immutable: true}
configurations: [names.yaml]
