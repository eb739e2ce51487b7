# Makes a release for each tag with `cargo xtask release`, which makes the same files on any machine
# for its own architecture. Adds arm64, the kubectl plugin for macOS, and provenance. No job uses a
# build cache. A tag with a suffix, such as v0.1.0-rc.1, makes a pre-release.
name: release
on:
  push:
    tags: ["v*"]
permissions: {}
env:
  IMAGE_REGISTRY: ghcr.io/${{ github.repository }}
  IMAGE_SOURCE: ${{ github.server_url }}/${{ github.repository }}
  DOWNLOADS_PREFIX: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}/
  RUNBOOKS_PREFIX: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}/
jobs:
  images:
    strategy:
      matrix:
        include:
        - machine: ubuntu-24.04
          architecture: amd64
        - machine: ubuntu-24.04-arm
          architecture: arm64
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 45
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - uses: ./.github/actions/setup
      with:
        cache: false
    - run: cargo xtask image --check-size --output images --tag "${GITHUB_REF_NAME#v}"
    - name: start each program once
      run: |
        cd "target/static/$(uname -m)-unknown-linux-gnu/release"
        for program in artifact-controller artifact-worker node-labeller nodeop-controller \
          node-agent upgrade-controller kubectl-kairos; do
          "./$program" --help
        done
    - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
      with:
        name: images-${{ matrix.architecture }}
        path: images
        if-no-files-found: error
  linux-plugin:
    strategy:
      matrix:
        machine: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.machine }}
    # The plugin needs no newer glibc than that of the system which links it.
    container: rust:1.100.1-bookworm
    timeout-minutes: 45
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - run: cargo xtask plugin --check-glibc --output plugin --tag "${GITHUB_REF_NAME#v}"
    - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
      with:
        name: plugin-${{ matrix.machine }}
        path: plugin
        if-no-files-found: error
  macos:
    runs-on: macos-15
    timeout-minutes: 45
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - run: |
        cargo install cargo-auditable --version 0.7.7 --locked
        export KAIROS_OPERATOR_VERSION="${GITHUB_REF_NAME#v}"
        mkdir plugin
        for machine in aarch64:arm64 x86_64:amd64; do
          target="${machine%:*}-apple-darwin"
          rustup target add "$target"
          cargo auditable build --release --locked --package kubectl-kairos --target "$target"
          tar -czf "plugin/kubectl-kairos-darwin-${machine#*:}.tar.gz" LICENSE \
            -C "$PWD/deploy/licenses" crates.txt -C "$PWD/target/$target/release" kubectl-kairos
        done
    - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
      with:
        name: plugin
        path: plugin
        if-no-files-found: error
  test:
    uses: ./.github/workflows/test.yml
    with:
      release: true
      # A pre-release does not wait for real nodes. A release needs one run of all suites, which also
      # finds unused RBAC permissions.
      suites: ${{ contains(github.ref_name, '-') && '["unit", "model", "api", "kwok"]' || '["all"]' }}
    permissions:
      contents: read
  release:
    needs: [images, linux-plugin, macos, test]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      # Creates the release.
      contents: write
      # Pushes the images and the chart.
      packages: write
      # The next two sign the provenance, which GitHub offers only to public repositories.
      id-token: write
      attestations: write
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - uses: ./.github/actions/setup
      with:
        cache: false
    - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
      with:
        path: images
    - name: log in to the registry
      run: |
        skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
        helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
      env:
        TOKEN: ${{ github.token }}
    - run: |
        cargo xtask release --tag "$GITHUB_REF_NAME" --output release --push \
          --images images/images-amd64 --images images/images-arm64 \
          --plugin images/plugin-ubuntu-24.04/kubectl-kairos-linux-amd64.tar.gz \
          --plugin images/plugin-ubuntu-24.04-arm/kubectl-kairos-linux-arm64.tar.gz \
          --plugin images/plugin/kubectl-kairos-darwin-arm64.tar.gz \
          --plugin images/plugin/kubectl-kairos-darwin-amd64.tar.gz
    - uses: actions/attest-build-provenance@a2bbfa25375fe432b6a289bc6b6cd05ecd0c4c32 # v4.1.0
      if: ${{ !github.event.repository.private }}
      with:
        subject-checksums: release/SHA256SUMS
    - uses: actions/attest-build-provenance@a2bbfa25375fe432b6a289bc6b6cd05ecd0c4c32 # v4.1.0
      if: ${{ !github.event.repository.private }}
      with:
        subject-checksums: release/IMAGES
    - run: gh release create "$GITHUB_REF_NAME" --verify-tag --prerelease="$IS_PRERELEASE" --notes-file release/NOTES.md release/*
      env:
        GH_TOKEN: ${{ github.token }}
        IS_PRERELEASE: ${{ contains(github.ref_name, '-') }}
