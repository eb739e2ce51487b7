# Install with `kubectl apply -k deploy/default`. Remove the components that you do not want.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- namespace.yaml
- ../crds
configurations:
- kustomizeconfig.yaml
components:
- ../nodeop-controller
- ../artifact-controller
- ../upgrade-controller
- ../node-labeller
# To keep builds off the workers too:
# - ../policies/control-plane-only
# Your registry, and the tag that `cargo xtask image` has printed.
# images:
# - {name: nodeop-controller, newName: registry.example.com/kairos/nodeop-controller, newTag: TAG}
# - {name: upgrade-controller, newName: registry.example.com/kairos/upgrade-controller, newTag: TAG}
# - {name: artifact-controller, newName: registry.example.com/kairos/artifact-controller, newTag: TAG}
# - {name: node-labeller, newName: registry.example.com/kairos/node-labeller, newTag: TAG}
