# Runs steps of .ci/run on a runner of their own. The other workflows call it.
name: steps

on:
  workflow_call:
    inputs:
      steps:
        description: The arguments of .ci/run.
        type: string
        required: true
      cache:
        description: The name of the cache with the compiled dependencies.
        type: string
        required: true
      saves-cache:
        type: boolean
        default: false

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env:
      # Pinned, because a newer Clippy's lints would fail unrelated pull requests.
      RUSTUP_TOOLCHAIN: "1.100"
      # The steps build in the checkout, whose target directory is cached.
      DUNLIN_CI_CACHE: "off"
      DUNLIN_CI_STRICT: "1"
      STEPS: ${{ inputs.steps }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Free disk space for the builds
        run: sudo rm -rf /usr/local/lib/android /usr/local/.ghcup
      - name: Allow the user namespaces in which the fault tests run their nodes
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - uses: Swatinem/rust-cache@v2
        with:
          shared-key: ${{ inputs.cache }}
          save-if: ${{ inputs.saves-cache }}
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Run ${{ inputs.steps }}
        # The cache keeps only parts of the target directory, so the tools are installed elsewhere.
        run: CI_TOOLS="$RUNNER_TEMP/tools" xargs .ci/run <<<"$STEPS"
