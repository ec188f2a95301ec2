# Runs the checks of this repository. They take about 38 minutes on two cores.
# Scripts define the checks, so that they are the same here and on your machine.
name: ci

on:
  push:
    branches: [main]
  pull_request:
  workflow_call: # before a release

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the check for ignored errors compares with an earlier commit
      - uses: actions/setup-go@v5
        with:
          go-version-file: .go-version
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      # Root can install kcat, and run brokers in network namespaces of their own.
      - run: sudo --preserve-env=CI,HOME env "PATH=$PATH" .ci/run
