#cloud-config
name: Install from the medium of a test
stages:
  boot:
    - if: '[ -e /run/cos/uki_install_mode ]'
      commands:
        - >-
          systemd-run --property StandardOutput=journal+console
          kairos-agent manual-install /run/initramfs/live/config.yaml
