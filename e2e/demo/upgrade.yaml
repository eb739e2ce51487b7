apiVersion: operator.kairos.io/v1alpha1
kind: NodeOpUpgrade
metadata: {name: kairos, namespace: default}
spec:
  image: registry.example.com/kairos/hadron:v4.1.2
  workloadTimeoutSeconds: 30  # the default is ten minutes
