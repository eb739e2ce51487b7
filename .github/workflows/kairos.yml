# Builds images with the official images of the Kairos tools, and upgrades a virtual machine that
# boots Kairos. Start it with other names before you make these the defaults of the
# artifact-controller. A release does not wait for it, because it has not passed yet.
name: kairos
on:
  # Uncomment the schedule once this workflow has passed.
  # schedule:
  # - cron: "43 3 * * *"
  workflow_dispatch:
    inputs:
      images:
        description: Names of the images, separated by commas
permissions: {}
env:
  IMAGES: ${{ inputs.images || 'quay.io/kairos/auroraboot:v4.9.3,quay.io/containers/buildah:v1.43.1,quay.io/kairos/kairos-init:v4.9.3' }}
jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - uses: ./.github/actions/setup
      with:
        # The files that root builds could not be saved.
        cache: false
        # The build needs 14 GiB on its node.
        free-disk: true
    - run: sudo --preserve-env=HOME env PATH="$PATH" cargo xtask test nodes --only kairos_build --kairos-tools "$IMAGES"
  machine:
    strategy:
      fail-fast: false
      matrix:
        include:
        - {test: vm_new_kairos, firmware: uefi, kubernetes: kubelet}
        - {test: vm_upgrade, firmware: bios, kubernetes: kubelet}
        - {test: vm_upgrade, firmware: bios, kubernetes: k3s}
        - {test: vm_upgrade, firmware: uefi, kubernetes: k3s}
        - {test: vm_watchdog, firmware: bios, kubernetes: k3s}
        - {test: vm_rollback, firmware: bios, kubernetes: kubelet}
        - {test: vm_files, firmware: bios, kubernetes: kubelet}
        - {test: vm_artifacts, firmware: uefi, kubernetes: kubelet}
        - {test: vm_interrupted, firmware: bios, kubernetes: kubelet}
        - {test: vm_configuration, firmware: bios, kubernetes: kubelet}
        - {test: vm_guarded_nodeop, firmware: bios, kubernetes: kubelet}
        - {test: vm_hangs, firmware: bios, kubernetes: kubelet}
        - {test: vm_trusted_boot, firmware: uefi, kubernetes: kubelet}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    env:
      TEST: ${{ matrix.test }}
      KAIROS_E2E_FIRMWARE: ${{ matrix.firmware }}
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - uses: ./.github/actions/setup
      with:
        # The files that root builds could not be saved.
        cache: false
    - if: matrix.kubernetes == 'k3s'
      run: sudo --preserve-env=HOME,IMAGES,KAIROS_E2E_FIRMWARE env PATH="$PATH" .ci/kairos "$TEST"
    - if: matrix.kubernetes == 'kubelet'
      run: |
        sudo --preserve-env=HOME,KAIROS_E2E_FIRMWARE env PATH="$PATH" \
          cargo xtask test vm --only "$TEST" --kairos-tools "$IMAGES"
    - name: keep the log of the console
      if: failure()
      uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
      with:
        name: console-${{ matrix.test }}-${{ matrix.firmware }}-${{ matrix.kubernetes }}
        path: target/e2e-dumps/machine/*.log
