name: setup
description: Prepares a runner for `cargo xtask`. Fails if Cargo.lock is out of date.
inputs:
  cache:
    description: Whether to use the build cache. A release uses none, because any job can poison it.
    default: "true"
runs:
  using: composite
  steps:
  - shell: bash
    run: |
      rustup toolchain install
      # Some tools are Debian packages, whose signatures Ubuntu cannot check without these keys.
      sudo apt-get update
      sudo apt-get install --yes debian-archive-keyring
      # With conda, Kubernetes is downloaded instead of built. Only amd64 runners have it.
      [ -z "${CONDA:-}" ] || echo "$CONDA/condabin" >> "$GITHUB_PATH"
  - if: inputs.cache == 'true'
    uses: Swatinem/rust-cache@98c8021b550208e191a6a3145459bfc9fb29c4c0 # v2.8.0
    with:
      save-if: ${{ github.ref == 'refs/heads/main' }}
  - shell: bash
    run: cargo fetch --locked
