apiVersion: build.kairos.io/v1alpha2
kind: OSArtifact
metadata: {name: my-artifact, namespace: default}
spec:
  image:
    ref: quay.io/kairos/hadron:v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1
  artifacts:
    iso: true
    qcow2: true   # a disk image for a virtual machine with UEFI
    diskSize: 32Gi
