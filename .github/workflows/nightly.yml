name: All suites

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    # The tests take some hours on two cores, and a new runner must also build the lab's images.
    timeout-minutes: 360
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
      - run: .ci/run test-full
        # Leaves time to upload the results of an unfinished run.
        timeout-minutes: 340
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: results
          path: |
            out/results
            !out/results/**/*.pcap
