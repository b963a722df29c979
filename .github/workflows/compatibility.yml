name: Compatibility and advisories

on:
  push:
    branches: [main]
  pull_request:
  # An advisory can appear without any change here.
  schedule:
    - cron: "17 4 * * 1"
  workflow_call:

permissions:
  contents: read

jobs:
  suite:
    strategy:
      fail-fast: false
      matrix:
        target: [upgrade-test, semver-test, advisories]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          # The releases are built from their commits.
          fetch-depth: 0
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/placement-center/rocksdb-*
            ~/.cache/placement-center/tools
          key: ${{ matrix.target }}-${{ hashFiles('Cargo.lock', 'bin/rocksdb*', 'bin/cargo-tool.sh') }}
      - run: |
          git config --global --add safe.directory "$PWD"
          make ${{ matrix.target }}
