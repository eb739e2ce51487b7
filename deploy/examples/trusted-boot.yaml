apiVersion: build.kairos.io/v1alpha2
kind: OSArtifact
metadata: {name: edge, namespace: default}
spec:
  image:
    buildOptions:
      baseImage: ubuntu:24.04  # the distribution that your nodes run
      version: v1.5.0
      trustedBoot: true
      kubernetesDistro: k3s
      kubernetesVersion: v1.34.8+k3s1  # the minor version that your nodes run, or the next one
    buildImage: {registry: registry.example.com, repository: kairos/edge, tag: v1.5.0}
    push: true
  volumes:
  - name: keys
    secret: {secretName: uki-keys}
  artifacts:
    uki:
      iso: true  # edge-uki.iso, which installs new nodes
      keysVolume: keys
