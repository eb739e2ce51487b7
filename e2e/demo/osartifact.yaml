# The last step of the demo. buildah uses no mirror, so the name has the address of the registry.
apiVersion: build.kairos.io/v1alpha2
kind: OSArtifact
metadata: {name: demo, namespace: default}
spec:
  image:
    ref: 10.99.0.1:5000/kairos/debian:v1.0.0
  artifacts:
    iso: true
    cloudImage: true
    diskSize: 96Mi
