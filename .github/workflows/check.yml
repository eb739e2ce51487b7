# Runs the checks and tests that need no cluster, so that they answer quickly.
name: check
on:
  pull_request:
  push:
    branches: [main]
permissions: {}
concurrency:
  group: check-${{ github.ref }}
  cancel-in-progress: true
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      with:
        persist-credentials: false
    # Some tools are taken from Debian packages, whose signatures Ubuntu cannot check without this.
    - run: sudo apt-get install --yes debian-archive-keyring
    - run: cargo xtask tidy
    - run: cargo xtask test unit model
