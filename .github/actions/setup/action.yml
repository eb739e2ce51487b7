name: setup
description: Prepares a runner for `cargo xtask`. Fails if Cargo.lock is out of date.
inputs:
  cache:
    description: Whether to use the build cache. A release uses none, because any job can poison it.
    default: "true"
  cache-key:
    description: Tells apart the jobs of a matrix that build different files.
    default: ""
  free-disk:
    description: Whether to remove large SDKs, because a runner guarantees only 14 GiB.
    default: "false"
runs:
  using: composite
  steps:
  - if: inputs.free-disk == 'true'
    shell: bash
    run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup /opt/hostedtoolcache/CodeQL
  - shell: bash
    run: |
      rustup toolchain install
      # Nothing is compiled twice or debugged here. A file also reaches the cargo that sudo starts.
      mkdir -p ~/.cargo
      printf '[profile.dev]\nincremental = false\ndebug = false\n' >> ~/.cargo/config.toml
      # Kubernetes and other tools come from conda-forge. Only amd64 runners have conda.
      [ -z "${CONDA:-}" ] || echo "$CONDA/condabin" >> "$GITHUB_PATH"
  - if: runner.arch == 'ARM64'
    uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
    with:
      init-shell: none
  - if: inputs.cache == 'true'
    uses: Swatinem/rust-cache@6323deb102c322ba6fcbdcafc7e3dddab59af2b6 # v2.9.2
    with:
      key: ${{ inputs.cache-key }}
      save-if: ${{ github.ref == 'refs/heads/main' }}
  - shell: bash
    run: cargo fetch --locked
