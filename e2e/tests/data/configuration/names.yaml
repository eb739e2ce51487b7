# Makes kustomize write the generated name of a ConfigMap or Secret into these fields of a NodeOp.
nameReference:
- kind: ConfigMap
  fieldSpecs:
  - {kind: NodeOp, path: metadata/name}
  - {kind: NodeOp, path: spec/volumes/configMap/name}
- kind: Secret
  fieldSpecs:
  - {kind: NodeOp, path: metadata/name}
  - {kind: NodeOp, path: spec/volumes/secret/secretName}
