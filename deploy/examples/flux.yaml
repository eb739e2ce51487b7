# Configures Flux to install a release of the operator, and apply upgrades from this cluster's Git branch.
apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata: {name: ring, namespace: flux-system}
spec:
  interval: 10m
  url: https://git.example.com/clusters.git  # as in the GitRepository flux-system, whose Secret may be for ssh://
  ref: {branch: ring-2}  # the ring of this cluster
  secretRef: {name: flux-system}
---
apiVersion: source.toolkit.fluxcd.io/v1
kind: OCIRepository
metadata: {name: kairos-operator, namespace: flux-system}
spec:
  interval: 1h
  url: oci://registry.example.com/kairos/charts/kairos-operator
  ref: {tag: 0.1.0}
  # secretRef: {name: registry-login}  # for a private registry; Flux does not use the credentials of the nodes
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: kairos-operator, namespace: flux-system}
spec:
  interval: 1h
  releaseName: kairos-operator
  targetNamespace: kairos-operator
  install: {createNamespace: true}
  chartRef: {kind: OCIRepository, name: kairos-operator}
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: upgrades, namespace: flux-system}
spec:
  interval: 10m
  retryInterval: 1m  # the first attempts fail, until the chart has installed the CRDs
  path: ./upgrades   # keep a file .gitkeep there, or deleting the last manifest cancels nothing
  prune: true
  sourceRef: {kind: GitRepository, name: ring}
