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
  IMAGES: ${{ inputs.images || 'quay.io/kairos/auroraboot:v4.7.0,quay.io/containers/buildah:v1.43.1,quay.io/kairos/kairos-init:v4.7.0' }}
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
        - {test: vm_upgrade, firmware: bios, kubernetes: kubelet}
        - {test: vm_upgrade, firmware: bios, kubernetes: k3s}
        - {test: vm_upgrade, firmware: uefi, kubernetes: k3s}
        - {test: vm_watchdog, firmware: bios, kubernetes: k3s}
        - {test: vm_rollback, firmware: bios, kubernetes: kubelet}
        - {test: vm_trusted_boot, firmware: uefi, kubernetes: kubelet}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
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
    - name: download k3s
      if: matrix.kubernetes == 'k3s'
      run: |
        curl --fail --location --silent --show-error --retry 3 --output "$RUNNER_TEMP/k3s" \
          "https://github.com/k3s-io/k3s/releases/download/${K3S_VERSION/+/%2B}/k3s"
        echo "$K3S_SHA256  $RUNNER_TEMP/k3s" | sha256sum --check --strict
        chmod +x "$RUNNER_TEMP/k3s"
        echo "K3S=$RUNNER_TEMP/k3s" >> "$GITHUB_ENV"
      env:
        K3S_VERSION: v1.35.1+k3s1
        # Must match the entry for k3s in sha256sum-amd64.txt of the release.
        K3S_SHA256: e406ca6e47673d747ab4665c90a9285615fe082e2593343725ed043ae163abbf
    - run: |
        sudo --preserve-env=HOME env PATH="$PATH" KAIROS_E2E_FIRMWARE="$FIRMWARE" \
          cargo xtask test vm --only "$TEST" --kairos-tools "$IMAGES" ${K3S:+--k3s "$K3S"}
      env:
        TEST: ${{ matrix.test }}
        FIRMWARE: ${{ matrix.firmware }}
    - name: keep the log of the console
      if: failure()
      uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
      with:
        name: console-${{ matrix.test }}-${{ matrix.firmware }}-${{ matrix.kubernetes }}
        path: target/e2e-dumps/machine/*.log
