# Publishes a version when its tag is pushed. docs/reference/versions.md describes how to make a release.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  check:
    uses: ./.github/workflows/ci.yml

  release:
    needs: check
    runs-on: ubuntu-latest
    timeout-minutes: 45
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      CHANGES: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}/CHANGELOG.md
      # Set the variable REGISTRY of the repository to the host of your container registry.
      IMAGE: ${{ vars.REGISTRY }}/${{ github.repository }}:${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # Go takes the version from the tags
      - uses: actions/setup-go@v5
        with:
          go-version-file: .go-version
      - run: .ci/release
      - run: sudo apt-get update -q && sudo apt-get install -y -q buildah
      - run: sudo .ci/image
      # The Dockerfile only copies files, so another platform needs no emulator.
      - run: buildah build --format docker --platform linux/amd64,linux/arm64 --manifest leat .
      - run: buildah login --username "$GITHUB_ACTOR" --password-stdin "${{ vars.REGISTRY }}" <<<"$GH_TOKEN"
      - run: buildah manifest push --all --format v2s2 leat "docker://$IMAGE"
      - run: gh release create "$GITHUB_REF_NAME" dist/leat-* dist/LICENSES.txt dist/SHA256SUMS --verify-tag --notes "[Changes]($CHANGES)"
