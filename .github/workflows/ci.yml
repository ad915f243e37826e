name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    container: debian:12
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make python3-venv
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make check

  test:
    needs: check
    runs-on: ubuntu-24.04
    # The tests take about half an hour on two cores, and a new runner must also build the lab's images.
    timeout-minutes: 90
    env:
      # The runner's own kernel would bring Docker's modules and its AppArmor profiles into the lab.
      GOSSIPSA_LAB_KERNEL: uml
    container:
      image: debian:12
      # The lab creates namespaces, mounts file systems and runs user-mode Linux, whose memory is in /dev/shm.
      options: --privileged --init --tmpfs /dev/shm:exec,size=8g
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git
      - uses: actions/checkout@v4
        with:
          # The compatibility tests run the released commits.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: test-logs
          path: out/test
