# Runs the programs of other projects against Leat every night. `.ci/compatibility` defines the suites, so that they are
# the same here and on your machine.
name: compatibility

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  suites:
    runs-on: ubuntu-latest # it has Maven
    timeout-minutes: 180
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
          cache: maven
      - uses: mamba-org/setup-micromamba@v2
      - run: sudo apt-get update -q && sudo apt-get install -y -q kcat postgresql
      - run: .ci/compatibility
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: logs
          path: ~/.cache/leat/third-party/logs
          include-hidden-files: true
