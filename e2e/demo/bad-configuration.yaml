#cloud-config
# The kubelet does not start with this flag. That shows only in the second boot.
write_files:
- path: /etc/rancher/k3s/config.yaml.d/90-typo.yaml
  permissions: "0600"
  content: |
    kubelet-arg+: [no-such-flag]
