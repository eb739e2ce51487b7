# Stand-ins for the CRDs of Flux, Argo CD and k3s. They have only the fields that
# the documents and examples use, so that a strict dry run rejects a misspelled field.
apiVersion: v1
kind: Namespace
metadata: {name: argocd}
---
apiVersion: v1
kind: Namespace
metadata: {name: flux-system}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: helmreleases.helm.toolkit.fluxcd.io}
spec:
  group: helm.toolkit.fluxcd.io
  names: {kind: HelmRelease, listKind: HelmReleaseList, plural: helmreleases, singular: helmrelease}
  scope: Namespaced
  versions:
  - name: v2
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            required: [interval]
            properties:
              interval: {type: string}
              releaseName: {type: string}
              targetNamespace: {type: string}
              install: {type: object, properties: {createNamespace: {type: boolean}}}
              chartRef:
                type: object
                required: [kind, name]
                properties: {kind: {type: string}, name: {type: string}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: kustomizations.kustomize.toolkit.fluxcd.io}
spec:
  group: kustomize.toolkit.fluxcd.io
  names: {kind: Kustomization, listKind: KustomizationList, plural: kustomizations, singular: kustomization}
  scope: Namespaced
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            required: [interval, prune, sourceRef]
            properties:
              interval: {type: string}
              path: {type: string}
              prune: {type: boolean}
              retryInterval: {type: string}
              sourceRef:
                type: object
                required: [kind, name]
                properties: {kind: {type: string}, name: {type: string}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: applicationsets.argoproj.io}
spec:
  group: argoproj.io
  names: {kind: ApplicationSet, listKind: ApplicationSetList, plural: applicationsets, singular: applicationset}
  scope: Namespaced
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            required: [generators, template]
            properties:
              goTemplate: {type: boolean}
              syncPolicy: {type: object, properties: {preserveResourcesOnDeletion: {type: boolean}}}
              generators: {type: array, items: {type: object, x-kubernetes-preserve-unknown-fields: true}}
              template:
                type: object
                required: [metadata, spec]
                properties:
                  metadata: {type: object, properties: {name: {type: string}}}
                  spec:
                    type: object
                    required: [destination, project]
                    properties:
                      project: {type: string}
                      destination: {type: object, properties: {server: {type: string}, namespace: {type: string}}}
                      sources:
                        type: array
                        items:
                          type: object
                          required: [repoURL]
                          properties:
                            repoURL: {type: string}
                            targetRevision: {type: string}
                            path: {type: string}
                            chart: {type: string}
                            helm:
                              type: object
                              properties:
                                valuesObject: {type: object, x-kubernetes-preserve-unknown-fields: true}
                      syncPolicy:
                        type: object
                        properties:
                          automated: {type: object, properties: {prune: {type: boolean}}}
                          syncOptions: {type: array, items: {type: string}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: helmcharts.helm.cattle.io}
spec:
  group: helm.cattle.io
  names: {kind: HelmChart, listKind: HelmChartList, plural: helmcharts, singular: helmchart}
  scope: Namespaced
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              chart: {type: string}
              createNamespace: {type: boolean}
              targetNamespace: {type: string}
              version: {type: string}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: gitrepositories.source.toolkit.fluxcd.io}
spec:
  group: source.toolkit.fluxcd.io
  names: {kind: GitRepository, listKind: GitRepositoryList, plural: gitrepositories, singular: gitrepository}
  scope: Namespaced
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            required: [interval, url]
            properties:
              interval: {type: string}
              url: {type: string}
              ref: {type: object, properties: {branch: {type: string}}}
              secretRef: {type: object, required: [name], properties: {name: {type: string}}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ocirepositories.source.toolkit.fluxcd.io}
spec:
  group: source.toolkit.fluxcd.io
  names: {kind: OCIRepository, listKind: OCIRepositoryList, plural: ocirepositories, singular: ocirepository}
  scope: Namespaced
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            required: [interval, url]
            properties:
              interval: {type: string}
              url: {type: string, pattern: "^oci://.*$"}
              ref: {type: object, properties: {tag: {type: string}}}
