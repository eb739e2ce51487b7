name: Bug report
description: Something does not work as the documentation says.
labels: [bug]
body:
- type: markdown
  attributes:
    value: Report a vulnerability privately, as SECURITY.md describes. Remove credentials from everything that you paste.
- type: textarea
  id: problem
  attributes:
    label: What happened, and what did you expect?
  validations:
    required: true
- type: textarea
  id: object
  attributes:
    label: The object, with its status and Events
    description: The output of `kubectl describe` for the NodeOp, NodeOpUpgrade or OSArtifact.
    render: text
- type: textarea
  id: versions
  attributes:
    label: Versions
    description: The tag of the operator's images, and the output of `kubectl get nodes -o wide`.
    render: text
  validations:
    required: true
- type: textarea
  id: logs
  attributes:
    label: Logs
    description: The output of `kubectl kairos logs NAME`, and the controller's log from that time.
    render: text
