name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  advisories:
    uses: ./.github/workflows/advisories.yml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      DEBFULLNAME: ${{ vars.DEBFULLNAME }}
      DEBEMAIL: ${{ vars.DEBEMAIL }}
    container:
      image: debian:12
      # The package is installed in an overlay, in namespaces of its own.
      options: --privileged --init
    steps:
      - run: >-
          apt-get update && apt-get install -y --no-install-recommends
          ca-certificates git make python3-venv iproute2 nftables binutils binutils-aarch64-linux-gnu
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: TAG="$GITHUB_REF_NAME" make release
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: out/release

  draft:
    needs: [ci, advisories, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." ./*
