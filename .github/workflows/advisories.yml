# Checks the dependencies for security advisories, which appear without a change.
name: advisories
on:
  schedule:
  - cron: "43 4 * * *"
  workflow_dispatch:
permissions: {}
jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - uses: ./.github/actions/setup
    - run: cargo xtask deny --advisories
