# Flags of the tools that a build may use: AuroraBoot and kairos-init of Kairos v4.9.3, and
# buildah 1.43. src/lib.rs explains the fields.
auroraboot:
  # AuroraBoot and kairos-init silently ignore flags after the first positional word.
  flags_end_at_first_positional: true
  global:
    --debug: bool
    --cloud-config: text
    --set: set
  positional: [0, 1]
  # The keys of --set and of a config file. AuroraBoot silently ignores unknown keys. Only --set
  # accepts the older names disk.raw for disk.efi and disk.mbr for disk.bios.
  set:
    container_image: source
    state_dir: text
    arch: [amd64, arm64]
    disable_http_server: bool
    disable_netboot: bool
    disable_iso: bool
    no_default_cloud_config: bool
    allow-insecure-registries: bool
    disk.efi: bool
    disk.gce: bool
    disk.vhd: bool
    disk.bios: bool
    disk.maas: bool
    disk.partitions: bool
    disk.boot_active: bool
    disk.state_slots: ["1", "2", "3"]
    disk.no_recovery: bool
    # MiB.
    disk.size: count
    disk.state_size: count
    disk.recovery_image_size: count
    iso.override_name: text
    iso.include_date: bool
    iso.overlay_iso: text
    iso.overlay_rootfs: text
    iso.extend-live-cmdline: text
    iso.live_console: text
    iso.default_grub_entry: text
  commands:
    build-iso:
      flags:
        --cloud-config: text
        -c: text
        --override-name: text
        -n: text
        --output: text
        -o: text
        --date: bool
        --overlay-rootfs: text
        --overlay-iso: text
        --loglevel: text
        -l: text
        --arch: [amd64, arm64]
        --extend-live-cmdline: text
        --live-console: text
        --default-grub-entry: text
        --extension: text
        --extensions-catalog: text
        --allow-insecure-registries: bool
        --insecure: bool
      positional: [1]
      source: 0
    unpack:
      flags:
        --arch: [amd64, arm64, riscv64]
        --loglevel: text
        -l: text
        --allow-insecure-registries: bool
        --insecure: bool
      positional: [2]
      source: 0
    netboot:
      flags:
        --debug: bool
      positional: [3]
    build-uki:
      flags:
        --name: text
        -n: text
        --output-dir: text
        -d: text
        --output-type: [iso, container, uki]
        -t: [iso, container, uki]
        --overlay-rootfs: text
        -o: text
        --overlay-iso: text
        -i: text
        --extra-cmdline: text
        -c: text
        --extend-cmdline: text
        -x: text
        --single-efi-cmdline: text
        -s: text
        --public-keys: text
        --tpm-pcr-private-key: text
        --sb-key: text
        --sb-cert: text
        --secure-boot-enroll: ["off", manual, if-safe, force]
        --splash: text
        --cmd-lines-v2: bool
        --sdboot-in-source: bool
        --boot-branding: text
        --include-version-in-config: bool
        --include-cmdline-in-config: bool
        --efi-size-warn: count
        --cloud-config: text
        --standard-iso: text
        --extension: text
        --extensions-catalog: text
        --allow-insecure-registries: bool
        --insecure: bool
      required: [--tpm-pcr-private-key, --sb-key, --sb-cert]
      exclusive: [[--extra-cmdline, -c], [--extend-cmdline, -x]]
      positional: [1]
      source: 0
    genkey:
      flags:
        --output: text
        -o: text
        --expiration-in-days: count
        -e: count
        --custom-cert-dir: text
        --existing-keys-dir: text
        --overwrite: bool
        --skip-microsoft-certs-I-KNOW-WHAT-IM-DOING: bool
      positional: [1]
kairos-init:
  flags_end_at_first_positional: true
  global:
    -s: [install, init, all]
    -l: text
    -m: [generic, rpi3, rpi4, nvidia-jetson-agx-orin, nvidia-jetson-orin-nx, nvidia-jetson-thor,
      nvidia-dgx-spark]
    -p: text
    --provider-*-version: text
    --provider-*-config: text
    --fips: bool
    --version: version
    -t: ["true", "1"]
    -x: bool
    --skip-step: text
    --skip-check: bool
    --dry-run: bool
  required: [--version]
  positional: [0]
  commands:
    validate: {flags: {}, positional: [0]}
    steps-info: {flags: {}, positional: [0]}
    version: {flags: {}, positional: [0]}
buildah:
  flags_end_at_first_positional: true
  global:
    --root: text
    --runroot: text
    --storage-driver: [vfs, overlay]
    --storage-opt: text
  positional: []
  commands:
    build:
      flags:
        --isolation: [chroot, rootless, oci]
        --format: [oci, docker]
        --layers: bool
        --omit-history: bool
        --squash: bool
        --file: text
        -f: text
        --tag: text
        -t: text
        --arch: [amd64, arm64]
        --authfile: text
        --tls-verify: bool
        --build-arg: text
        --secret: text
        --ulimit: text
      positional: [1]
    pull:
      flags:
        --arch: [amd64, arm64]
        --authfile: text
        --tls-verify: bool
      positional: [1]
    images:
      flags:
        --json: bool
        --no-trunc: bool
      positional: [0]
    push:
      flags:
        --authfile: text
        --tls-verify: bool
        --digestfile: text
      positional: [2]
tar:
  flags_end_at_first_positional: false
  global:
    --create: bool
    --numeric-owner: bool
    --exclude: text
    --xattrs: bool
    --xattrs-include: text
    --no-recursion: bool
    --null: bool
    --mtime: text
    --pax-option: text
    --files-from: text
    --directory: text
    --file: text
  required: [--directory, --file]
  positional: [0, 1]
  commands: {}
