apiVersion: operator.kairos.io/v1alpha1
kind: NodeOpUpgrade
metadata: {name: kairos, namespace: default}
spec:
  # Set an image with the Kubernetes minor version that your cluster runs now.
  image: quay.io/kairos/hadron:v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1
  maintenanceWindows:
  - schedule: "0 22 * * 0"  # every Sunday at 22:00
    timeZone: Europe/Berlin
    duration: 4h
