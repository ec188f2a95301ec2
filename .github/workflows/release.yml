# Publishes a version when its tag is pushed. docs/reference/versions.md describes how to make a release.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write
  packages: write

jobs:
  release:
    runs-on: ubuntu-latest
    timeout-minutes: 45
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
      - run: docker login "${{ vars.REGISTRY }}" --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
      - uses: docker/setup-buildx-action@v3 # builds images for several platforms
      - run: docker buildx build --platform linux/amd64,linux/arm64 --tag "$IMAGE" --push .
      - run: gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --notes "[Changes]($CHANGES)"
