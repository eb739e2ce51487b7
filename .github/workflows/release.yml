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
    - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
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
    - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
      with:
        name: images-${{ matrix.architecture }}
        path: images
        if-no-files-found: error
  macos:
    runs-on: macos-15
    timeout-minutes: 45
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      with:
        persist-credentials: false
    - run: |
        cargo install cargo-auditable --locked
        mkdir plugin
        for machine in aarch64:arm64 x86_64:amd64; do
          target="${machine%:*}-apple-darwin"
          rustup target add "$target"
          cargo auditable build --release --locked --package kubectl-kairos --target "$target"
          tar -czf "plugin/kubectl-kairos-darwin-${machine#*:}.tar.gz" LICENSE -C "target/$target/release" kubectl-kairos
        done
    - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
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
    needs: [images, macos, test]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      # Creates the release.
      contents: write
      # Pushes the images and the chart.
      packages: write
      # The next two sign the provenance.
      id-token: write
      attestations: write
    steps:
    - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      with:
        persist-credentials: false
    - uses: ./.github/actions/setup
      with:
        cache: false
    - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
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
          --plugin images/plugin/kubectl-kairos-darwin-arm64.tar.gz \
          --plugin images/plugin/kubectl-kairos-darwin-amd64.tar.gz
    - uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3
      with:
        subject-checksums: release/SHA256SUMS
    - uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3
      with:
        subject-checksums: release/IMAGES
    - run: gh release create "$GITHUB_REF_NAME" --verify-tag --prerelease="$IS_PRERELEASE" --notes-file release/NOTES.md release/*
      env:
        GH_TOKEN: ${{ github.token }}
        IS_PRERELEASE: ${{ contains(github.ref_name, '-') }}
