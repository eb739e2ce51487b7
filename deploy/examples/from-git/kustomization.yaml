# A NodeOp whose name ends in a hash of its script. See docs/gitops.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: default
resources: [nodeop.yaml]
configMapGenerator:
- name: tune
  files: [tune.sh]
  literals: [revision=1]  # raise it to run the script again, or to change the command or selector
  options: {immutable: true}
configurations: [names.yaml]
