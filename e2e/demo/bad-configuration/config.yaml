#cloud-config
stages:
  initramfs:
  - name: Give the kubelet a flag with which it does not start
    files:
    - path: /etc/rancher/k3s/config.yaml.d/90-typo.yaml
      permissions: 0600
      content: |
        kubelet-arg+: [no-such-flag]
