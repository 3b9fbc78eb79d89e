# Runs the gate for each pull request and each push to main. See .ci/README.md.
name: ci

on:
  pull_request:
  push:
    branches: [main]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  part:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        # Steps that need the same build share a runner. The step `publish` checks that none is missing.
        include:
          - { name: tests, steps: "test node" }
          - { name: slow-tests, steps: "slow_tests web_client" }
          - { name: lints, steps: "lint programs" }
          - { name: style, steps: "format languages book tidy" }
    uses: ./.github/workflows/steps.yml
    with:
      steps: ${{ matrix.steps }}
      cache: ${{ matrix.name }}
      saves-cache: ${{ github.ref == 'refs/heads/main' }}

  # The one check for branch protection to require. It always runs, because a skipped job would count as passed.
  gate:
    needs: part
    if: always()
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - run: test "$RESULT" = success
        env:
          RESULT: ${{ needs.part.result }}
