apiVersion: operator.kairos.io/v1alpha1
kind: NodeOpUpgrade
metadata: {name: kairos, namespace: default}
spec:
  # Set an image with the Kubernetes version of your cluster.
  image: quay.io/kairos/hadron:v0.4.0-standard-amd64-generic-v4.1.2-k3s-v1.34.8-k3s1
  nodeSelector:
    matchLabels: {kairos.io/managed: "true"}  # the node labeller sets it on Kairos nodes
