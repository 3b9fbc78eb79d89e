# Publishes a release for each tag such as v0.1.0. A manual run publishes nothing. See RELEASING.md.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

concurrency: release-${{ github.event_name }}-${{ github.ref }}

env:
  RUSTUP_TOOLCHAIN: "1.100"
  TAG_OR_DRY_RUN: ${{ github.event_name == 'push' && github.ref_name || '--dry-run' }}
  REPOSITORY_URL: ${{ github.server_url }}/${{ github.repository }}

jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: ubuntu-24.04, target: x86_64-unknown-linux-musl }
          - { runner: ubuntu-24.04-arm, target: aarch64-unknown-linux-musl }
          - { runner: macos-15, target: aarch64-apple-darwin }
          - { runner: macos-15-intel, target: x86_64-apple-darwin }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --target ${{ matrix.target }}
      - uses: actions/setup-go@v6
        if: runner.os == 'Linux'
        with:
          go-version: "1.27"
          cache: false
      - name: Install the C compiler for musl, and nfpm
        if: runner.os == 'Linux'
        run: |
          source .ci/tools
          debian musl-tools
          install_nfpm
          dirname "$(command -v nfpm)" >>"$GITHUB_PATH"
      - run: cargo xtask dist --target ${{ matrix.target }}
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: packaging/tests/play-template target/packages
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.target }}
          path: target/packages/*
          overwrite: true

  publish:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        destination: [github, npm, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          path: packages
      # Trusted publishing needs npm 11.5.1 or later.
      - uses: actions/setup-node@v5
        if: matrix.destination == 'npm'
        with:
          node-version: 26
      # Each artifact gets its own folder, unless there is only one.
      - run: packaging/publish ${{ matrix.destination }} "$TAG_OR_DRY_RUN" packages packages/*/
        env:
          GH_TOKEN: ${{ matrix.destination == 'github' && github.token || '' }}
          IMAGE_TOKEN: ${{ matrix.destination == 'image' && secrets.IMAGE_TOKEN || '' }}
          IMAGE_NAME: ${{ vars.IMAGE_NAME }}
          IMAGE_USER: ${{ vars.IMAGE_USER }}
      - name: Attest the files' provenance
        if: matrix.destination == 'github' && github.event_name == 'push' && !github.event.repository.private
        uses: actions/attest-build-provenance@v3
        with:
          subject-path: packages/**/dunlin-*

  crates:
    needs: build
    runs-on: ubuntu-24.04
    # The first release spends about five hours waiting for the registry's rate limit.
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: packaging/tests/crates
      - run: packaging/publish crates "$TAG_OR_DRY_RUN"
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}
