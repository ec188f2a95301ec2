# Runs the checks that are too long for each commit: 20 simulated hours, the mutants, the slow tests with the race detector,
# fuzzing, and real processes under faults. `.ci/proof` defines them, so that they are the same here and on your machine.
name: proof

on:
  schedule:
    - cron: "43 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  proof:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version-file: .go-version
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: 25
      - run: sudo apt-get update -q && sudo apt-get install -y -q kcat postgresql pgbouncer prometheus nats-server
      # Root can run brokers in network namespaces of their own.
      - run: sudo --preserve-env=CI,HOME env "PATH=$PATH" .ci/proof
