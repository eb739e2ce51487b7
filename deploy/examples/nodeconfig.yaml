apiVersion: operator.kairos.io/v1alpha1
kind: NodeConfig
metadata: {name: tuning, namespace: default}
spec:
  cloudConfig: |
    write_files:
    - path: /etc/rancher/k3s/config.yaml.d/90-pods.yaml
      permissions: "0600"
      content: "kubelet-arg+: [max-pods=150]"
