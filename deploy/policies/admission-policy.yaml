# Keeps NodeOps, NodeOpUpgrades and NodeConfigs to the namespace kairos-operations and to images of
# one registry, to Secrets whose names start with nodeop-, and this namespace to their Pods.
# Change the namespace and the registry to yours.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kairos-operations
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [operator.kairos.io]
      apiVersions: [v1alpha1]
      operations: [CREATE, UPDATE]
      resources: [nodeops, nodeopupgrades, nodeconfigs]
  # Other updates must pass, such as the removal of a finalizer from an object that is older than
  # this policy. Annotations count, because they can start another attempt.
  matchConditions:
  - name: asks-for-work
    expression: >-
      request.operation == 'CREATE' || object.spec != oldObject.spec ||
      object.metadata.?annotations != oldObject.metadata.?annotations
  variables:
  - name: registry
    expression: "'registry.example.com/'"
  - name: images
    expression: >-
      [object.spec.?image.orValue(''), object.spec.?preflight.?image.orValue(''), object.spec.?verify.?image.orValue('')]
  # The Secrets that are passed to a command. As root, it can still read those that are on its node.
  - name: secrets
    expression: >-
      object.spec.?env.orValue([]).map(item, item.?valueFrom.?secretKeyRef.?name.orValue('')) +
      object.spec.?envFrom.orValue([]).map(item, item.?secretRef.?name.orValue('')) +
      object.spec.?volumes.orValue([]).map(item, item.?secret.?secretName.orValue('')) +
      [object.spec.?cloudConfigRef.?name.orValue('')]
  # The NodeOp of rollbackOnFailure runs the node agent from the operator's own image.
  - name: isAutomaticRollback
    expression: >-
      request.userInfo.username == 'system:serviceaccount:kairos-operator:upgrade-controller' &&
      object.spec.?advanced.?agentImage.hasValue() &&
      variables.images.all(image, image == '' || image == object.spec.advanced.agentImage) &&
      [object.spec.?command.orValue([]), object.spec.?preflight.?command.orValue([]), object.spec.?verify.?command.orValue([])].all(
        command, size(command) >= 2 && command[0] == '/node-agent' && command[1] == 'rollback')
  # A NodeConfig and its NodeOp name no image, because they run the operator's own node agent. The
  # nodeop-controller annotates that NodeOp.
  - name: isNodeConfig
    expression: >-
      request.resource.resource == 'nodeconfigs' ||
      (request.userInfo.username == 'system:serviceaccount:kairos-operator:upgrade-controller' ||
        (request.operation == 'UPDATE' && object.spec == oldObject.spec)) &&
      !object.spec.?verify.hasValue() &&
      [object.spec.?command.orValue([]), object.spec.?preflight.?command.orValue([])].all(
        command, size(command) >= 2 && command[0] == '/node-agent' && command[1] == 'node-config')
  validations:
  - expression: variables.secrets.all(name, name == '' || name.startsWith('nodeop-'))
    message: use only Secrets whose names start with nodeop-
  - expression: object.metadata.namespace == 'kairos-operations'
    message: create operations on nodes in the namespace kairos-operations
  - expression: object.spec.?image.hasValue() || variables.isNodeConfig
    message: name the image in spec.image
  - expression: variables.images.all(image, image == '' || image.startsWith(variables.registry)) || variables.isAutomaticRollback
    messageExpression: "'use images of ' + variables.registry"
  # The upgrade-controller names the operator's own image, which may be in another registry.
  - expression: >-
      !object.spec.?advanced.?agentImage.hasValue() || object.spec.advanced.agentImage.startsWith(variables.registry) ||
      request.userInfo.username == 'system:serviceaccount:kairos-operator:upgrade-controller' ||
      (request.operation == 'UPDATE' && object.spec.?advanced.?agentImage == oldObject.spec.?advanced.?agentImage)
    messageExpression: "'use images of ' + variables.registry"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kairos-operations
spec:
  policyName: kairos-operations
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kairos-operations-pods
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: kairos-operations}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods]
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [jobs]
  validations:
  # The job-controller of Kubernetes creates the Pods of Jobs.
  - expression: >-
      request.userInfo.username == 'system:serviceaccount:kairos-operator:nodeop-controller' ||
      (request.resource.resource == 'pods' && request.userInfo.username == 'system:serviceaccount:kube-system:job-controller')
    message: only the nodeop-controller may create Pods and Jobs here; create a NodeOp instead
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kairos-operations-pods
spec:
  policyName: kairos-operations-pods
  validationActions: [Deny]
