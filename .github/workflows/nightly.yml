# Runs what takes too long for each change.
name: nightly
on:
  # Uncomment the schedule once this workflow has passed.
  # schedule:
  # - cron: "17 2 * * *"
  workflow_dispatch:
permissions: {}
jobs:
  # Only one run of all suites finds the RBAC permissions that no test uses.
  all-suites:
    uses: ./.github/workflows/test.yml
    with:
      suites: '["all"]'
    permissions:
      contents: read
  other-kubernetes:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    strategy:
      fail-fast: false
      matrix:
        # The oldest and the newest version that we support.
        version: [v1.30.x, v1.37.x]
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - uses: ./.github/actions/setup
    - run: cargo xtask test api --only api_server --only cluster --kubernetes "$VERSION"
      env:
        VERSION: ${{ matrix.version }}
  newest-kubernetes-on-nodes:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - uses: ./.github/actions/setup
    # New images of Kairos have such versions of Kubernetes and containerd.
    - run: >-
        sudo --preserve-env=HOME env PATH="$PATH"
        cargo xtask test nodes --only node_agent --kubernetes v1.36.3
  recipes:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - uses: ./.github/actions/setup
    - run: cargo xtask test api --only api_recipes
  benchmark:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - uses: ./.github/actions/setup
    - run: cargo xtask test kwok --only kwok_bench
  demo:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - uses: ./.github/actions/setup
    - run: cargo xtask demo --without-root
    # Without a terminal, it would not ask for root, and show the same again.
    - run: sudo --preserve-env=HOME env PATH="$PATH" cargo xtask demo
  faults:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - uses: ./.github/actions/setup
    # The same tests for each change always have the same random input.
    - run: cargo xtask test unit model
      env:
        PROPTEST_RNG_SEED: ${{ github.run_number }}
        MODEL_TIMES: 40
        MODEL_SEED: ${{ github.run_number }}000000
  guarantees:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: read
    strategy:
      fail-fast: false
      matrix:
        shard: [0, 1, 2, 3, 4, 5, 6, 7]
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - uses: ./.github/actions/setup
    - run: cargo model --locked --test guarantees
      env:
        MODEL_TABLE: full
        MODEL_SHARD: ${{ matrix.shard }}/8
  clusters:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: read
    strategy:
      fail-fast: false
      matrix:
        test: [good_image_completes, unattended, busy_cluster_stops, table_of_endings]
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - uses: ./.github/actions/setup
    - run: cargo model --locked --test clusters ${{ matrix.test }} -- --nocapture
      env:
        MODEL_CLUSTERS: 2000
        MODEL_SEED: ${{ github.run_number }}000000
  mutants:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions:
      contents: read
    strategy:
      fail-fast: false
      matrix:
        shard: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15]
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - uses: ./.github/actions/setup
    - run: cargo xtask mutants --shards 16 --shard "$SHARD"
      env:
        SHARD: ${{ matrix.shard }}
