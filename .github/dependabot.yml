version: 2
updates:
- package-ecosystem: cargo
  directory: /
  schedule: {interval: weekly}
  cooldown: {default-days: 7}
  ignore:
  # Its version selects a Unicode library. 1.0 has none, because registries have ASCII host names.
  - dependency-name: idna_adapter
  groups:
    # Each of these must exist only once in the dependency tree, so they are updated together.
    kubernetes:
      patterns: [kube, kube-*, k8s-openapi, schemars]
    compatible:
      patterns: ["*"]
      update-types: [minor, patch]
- package-ecosystem: github-actions
  directories: [/, /.github/actions/setup]
  schedule: {interval: weekly}
  cooldown: {default-days: 7}
  groups:
    actions:
      patterns: ["*"]
# The Go modules in e2e/tools are updated by hand: they pin test tools, whose versions must match
# each other and the packages of conda-forge.
