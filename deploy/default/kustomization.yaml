# Install with `kubectl apply -k deploy/default`. Remove the components that you do not want.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- namespace.yaml
- ../crds
components:
- ../nodeop-controller
- ../artifact-controller
- ../upgrade-controller
- ../node-labeller
# If you trust your workers less than your control plane:
# - ../policies/control-plane-only
# Your registry, and the tag that `cargo xtask image` has printed.
# images:
# - {name: nodeop-controller, newName: registry.example.com/kairos/nodeop-controller, newTag: TAG}
# - {name: upgrade-controller, newName: registry.example.com/kairos/upgrade-controller, newTag: TAG}
# - {name: artifact-controller, newName: registry.example.com/kairos/artifact-controller, newTag: TAG}
# - {name: node-labeller, newName: registry.example.com/kairos/node-labeller, newTag: TAG}

# Pods that these controllers create run an image of the operator. Remove an entry together with
# its component. If you set images in your own overlay, set these variables there too.
replacements:
- source:
    kind: Deployment
    name: node-labeller
    fieldPath: spec.template.spec.containers.[name=node-labeller].image
  targets:
  - select:
      kind: Deployment
      name: node-labeller
    fieldPaths:
    - spec.template.spec.containers.[name=node-labeller].env.[name=DETECT_IMAGE].value
- source:
    kind: Deployment
    name: artifact-controller
    fieldPath: spec.template.spec.containers.[name=artifact-controller].image
  targets:
  - select:
      kind: Deployment
      name: artifact-controller
    fieldPaths:
    - spec.template.spec.containers.[name=artifact-controller].env.[name=WORKER_IMAGE].value
- source:
    kind: Deployment
    name: nodeop-controller
    fieldPath: spec.template.spec.containers.[name=nodeop-controller].image
  targets:
  - select:
      kind: Deployment
      name: upgrade-controller
    fieldPaths:
    - spec.template.spec.containers.[name=upgrade-controller].env.[name=AGENT_IMAGE].value
