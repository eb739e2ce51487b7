# A file server for exporters: `kubectl apply -k deploy/nginx -n NAMESPACE`. Only exporters may upload,
# and a file that can contain a secret needs a password. See docs/osartifacts.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- config-map.yaml
- claim.yaml
- deployment.yaml
- service.yaml
- role.yaml
