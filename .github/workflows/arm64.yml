# Runs on an arm64 machine: the tests that need no cluster, and each controller against
# a real API server. `cargo xtask arm64` runs a part of them on amd64, in an emulator.
name: arm64
on:
  # Uncomment the schedule once this workflow has passed.
  # schedule:
  # - cron: "29 1 * * *"
  workflow_dispatch:
permissions: {}
jobs:
  test:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 120
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - uses: ./.github/actions/setup
    - run: cargo xtask test unit
    - run: cargo xtask test model --only ignored --only harness
    - run: cargo xtask test kwok
