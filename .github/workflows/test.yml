# Tests each change, and each release.
name: test
on:
  pull_request:
  push:
    branches: [main]
  workflow_call:
    inputs:
      release:
        description: Use no build cache.
        type: boolean
        default: false
      suites:
        description: A JSON list of suites, each of which gets a job. The suite "all" runs them in one job.
        type: string
        required: true
permissions: {}
concurrency:
  group: test-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true
jobs:
  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
        fetch-depth: 0  # tidy reads the earlier public names from the history
    - uses: ./.github/actions/setup
      with:
        cache: ${{ !inputs.release }}
    - run: cargo xtask tidy
    - run: cargo xtask deny
  # Runs as root, because real nodes need namespaces and mounts of their own.
  test:
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON(inputs.suites || '["unit", "model", "api", "kwok", "nodes"]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - uses: ./.github/actions/setup
      with:
        cache: ${{ !inputs.release }}
        cache-key: ${{ matrix.suite }}
        free-disk: true
    # sudo would replace PATH.
    - run: sudo --preserve-env=HOME env PATH="$PATH" cargo xtask test --strict ${SUITE:+"$SUITE"}
      env:
        SUITE: ${{ matrix.suite != 'all' && matrix.suite || '' }}
    - name: let the cache read the built files
      if: always()
      run: sudo chown --recursive "$USER" target ~/.cargo
  # A release has the plugin for macOS.
  macos:
    runs-on: macos-15
    timeout-minutes: 30
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - run: cargo check --locked --package kubectl-kairos
  # Builds the images in both ways, and installs them as a user does.
  kind:
    strategy:
      fail-fast: false
      matrix:
        builder: [xtask, Containerfile]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      with:
        persist-credentials: false
    - uses: ./.github/actions/setup
      with:
        cache: ${{ !inputs.release && matrix.builder == 'xtask' }}
        free-disk: true
    - if: matrix.builder == 'xtask'
      run: cargo xtask image --check-size --tag ci
    - if: matrix.builder == 'Containerfile'
      run: |
        mkdir -p target/images
        mapfile -t names < <(sed -n 's/^FROM empty AS //p' Containerfile)
        for name in "${names[@]}"; do
          docker buildx build --file Containerfile --target "$name" --build-arg KAIROS_OPERATOR_VERSION=ci \
            --tag "localhost/$name:ci" --load .
          docker save --output "target/images/$name.tar" "localhost/$name:ci"
        done
    - uses: helm/kind-action@ef37e7f390d99f746eb8b610417061a60e82a6cc # v1.14.0
      with:
        cluster_name: kind
    - name: install the chart
      run: |
        for archive in target/images/*.tar; do
          kind load image-archive "$archive"
        done
        helm install kairos-operator charts/kairos-operator --namespace kairos-operator --create-namespace \
          --set image.registry=localhost --set image.tag=ci --wait
    - name: run a NodeOp
      run: |
        kubectl apply --filename - << 'END'
        apiVersion: operator.kairos.io/v1alpha1
        kind: NodeOp
        metadata: {name: hello}
        spec: {command: [uname, -a]}
        END
        kubectl wait nodeop/hello --for=condition=Complete --timeout=5m
    - if: failure()
      run: kubectl describe nodeops,pods --all-namespaces
