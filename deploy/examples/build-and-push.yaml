apiVersion: build.kairos.io/v1alpha2
kind: OSArtifact
metadata: {name: node-image, namespace: default}
spec:
  image:
    buildOptions:
      baseImage: ubuntu:24.04          # the distribution that your nodes run
      version: v4.7.0
      kubernetesDistro: k3s
      kubernetesVersion: v1.34.8+k3s1  # the minor version that your nodes run, or the next one
    ociSpec:
      inline: |
        RUN apt-get update && apt-get install -y --no-install-recommends smartmontools
    buildImage: {registry: registry.example.com, repository: kairos/ubuntu, tag: stable}
    push: true
