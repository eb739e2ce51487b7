apiVersion: policies.kyverno.io/v1
kind: ImageValidatingPolicy
metadata: {name: verify-kairos-images}
spec:
  validationActions: [Deny]
  failurePolicy: Fail
  webhookConfiguration: {timeoutSeconds: 30}
  evaluation: {background: {enabled: false}}
  autogen: {podControllers: {controllers: []}}  # check Pods, and leave Jobs unchanged
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: kairos-operations}
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [pods]}
  matchImageReferences: [{glob: "*"}]  # includes the operator's node agent image
  attestors:
  - name: owner
    cosign:
      key:
        data: |
          -----BEGIN PUBLIC KEY-----
          replace this with your cosign.pub
          -----END PUBLIC KEY-----
  validations:
  # For a tag, a registry could show Kyverno one image and the node another.
  - expression: >-
      (object.spec.containers + object.spec.?initContainers.orValue([]))
      .all(container, container.image.contains('@sha256:'))
    message: every image must be named by its digest
  - expression: >-
      (images.containers + images.?initContainers.orValue([]))
      .all(image, verifyImageSignatures(image, [attestors.owner]) > 0)
    message: every image must be signed with the key of this cluster
