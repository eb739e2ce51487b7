#cloud-config
stages:
  initramfs:
  - name: Use our time server, and allow more Pods
    timesyncd: {NTP: ntp.example.com}
    files:
    - path: /etc/rancher/k3s/config.yaml.d/90-max-pods.yaml
      permissions: 0600
      content: |
        kubelet-arg+: [max-pods=150]
