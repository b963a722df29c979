name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  compatibility:
    uses: ./.github/workflows/compatibility.yml

  packages:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    # The oldest system that the packages support.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
      - name: Check that the tag names this version
        run: test "$GITHUB_REF_NAME" = "v$(sed -n 's/^version = //p' version.ini)"
      - name: Build the packages
        run: |
          git config --global --add safe.directory "$PWD"
          rustup component add llvm-tools
          make release
      - name: Keep one copy of the wheel, which is the same on every architecture
        if: runner.arch != 'X64'
        run: rm target/dist/*.whl*
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ runner.arch }}
          path: target/dist
          if-no-files-found: error

  # A job of its own, because the container of `packages` has no Docker.
  image:
    needs: packages
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          name: packages-${{ runner.arch }}
          path: target/dist
      - run: CONTAINER_ENGINE=docker bin/image.sh
      - uses: actions/upload-artifact@v4
        with:
          name: image-${{ runner.arch }}
          path: target/dist/*.image.tar.gz*
          if-no-files-found: error

  draft:
    needs: [compatibility, packages, image]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - run: sha256sum --check -- *.sha256
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." ./*
