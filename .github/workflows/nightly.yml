# Runs every release step each night. Each has a runner to itself, because real nodes need an idle machine.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency: nightly-${{ github.ref }}

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      steps: ${{ steps.list.outputs.steps }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        run: |
          source .ci/steps
          echo "steps=$(jq --null-input --compact-output '$ARGS.positional' --args "${release_steps[@]}")" >>"$GITHUB_OUTPUT"

  step:
    name: ${{ matrix.step }}
    needs: list
    strategy:
      fail-fast: false
      # This leaves runners for pull requests.
      max-parallel: 12
      matrix:
        step: ${{ fromJSON(needs.list.outputs.steps) }}
    uses: ./.github/workflows/steps.yml
    with:
      steps: ${{ matrix.step }}
      cache: tests
