# The controllers start Pods with images that environment variables name. This lets `images` replace
# those too, also in an overlay.
images:
- {kind: Deployment, path: "spec/template/spec/containers[]/env[]/value"}
