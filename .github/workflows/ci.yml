name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: rust:1.100-bookworm
      # Namespaces and loop devices, for the privileged tests; and a first process that reaps orphans.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - run: rustup component add clippy rustfmt
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/placement-center/rocksdb-*
            ~/.cache/placement-center/tools
          key: native-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'bin/rocksdb*', 'bin/cargo-tool.sh') }}
          restore-keys: native-${{ runner.arch }}-
      - name: Check and test
        run: |
          git config --global --add safe.directory "$PWD"
          bash .ci/run
