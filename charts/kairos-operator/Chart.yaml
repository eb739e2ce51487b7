apiVersion: v2
name: kairos-operator
description: An independent operator that upgrades Kairos nodes, runs commands on them, and builds their images
type: application
# Both are the version of the workspace: chart and images of a release belong together.
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.30.0-0"
keywords: [kairos, operator, upgrade, reboot, nodes, immutable]
maintainers:
- name: The kairos-operator contributors
annotations:
  artifacthub.io/license: Apache-2.0
  artifacthub.io/operator: "true"
  artifacthub.io/operatorCapabilities: Basic Install
  artifacthub.io/links: |
    - name: Kairos documentation
      url: https://kairos.io/docs/
  artifacthub.io/crds: |
    - kind: NodeConfig
      version: v1alpha1
      name: nodeconfigs.operator.kairos.io
      displayName: Node configuration
      description: Puts a cloud config on Kairos nodes.
    - kind: NodeOp
      version: v1alpha1
      name: nodeops.operator.kairos.io
      displayName: Node operation
      description: Runs a command on nodes, optionally with cordon, drain and reboot.
    - kind: NodeOpUpgrade
      version: v1alpha1
      name: nodeopupgrades.operator.kairos.io
      displayName: Node upgrade
      description: Upgrades Kairos nodes to an image.
    - kind: OSArtifact
      version: v1alpha2
      name: osartifacts.build.kairos.io
      displayName: OS artifact
      description: Builds bootable images from a container image.
