# Follows docs/quick-start.md and docs/ship-an-application.md each week, against the real repositories, keys and registries.
# .github/tutorials.sh reads the commands from the pages.
#
# This workflow has never run. Remove this line, and the one in README.md, after its first success.
#
# What differs from a reader's machines:
#
# - A runner is one machine, and already has Docker, Helm and kubectl. The tutorials' machines are therefore VMs inside it, booted from
#   the distributions' cloud images with KVM. They have the pages' number and addresses, and share the runner's processors and disk.
# - GitHub does not promise nested virtualization. Without /dev/kvm, a job fails and says so.
# - The packages are built once, in a container of Debian 12 that has Rust.
# - The script does what the pages ask for in prose: it installs Docker, copies files, pastes the enrollment line and answers yes.
# - The network share is the runner's own NFS server, and a firewall rule takes the internet from the customer's machines.
# - The quick start takes the newest Kubernetes, so its last step has nothing to upgrade to. One further job begins a minor release earlier.
# - `quorate check` may end with warnings, because the shared disk is slow. They become warnings of the run.
name: Tutorials
on:
  schedule:
    - cron: "23 4 * * 1"
  workflow_dispatch:
permissions:
  contents: read
defaults:
  run:
    shell: bash
jobs:
  build:
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - run: .github/tutorials.sh build
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: target/deb/*.deb
          if-no-files-found: error
  follow:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        tutorial: [quick-start, ship-an-application]
        # Debian gets the pinned containerd, and Ubuntu has its own.
        system: [ubuntu-24.04, ubuntu-26.04, debian-13]
        include:
          - {tutorial: quick-start-with-upgrade, system: ubuntu-24.04}
    env:
      TUTORIAL: ${{ matrix.tutorial }}
      SYSTEM: ${{ matrix.system }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: packages
          path: target/deb
      - name: Make room for the VMs' disks
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - name: Prepare the runner
        run: sudo .github/tutorials.sh prepare "$SYSTEM"
      - name: Follow the tutorial
        run: sudo .github/tutorials.sh "$TUTORIAL"
        timeout-minutes: 100
      - name: Gather the VMs' logs
        if: failure()
        run: sudo .github/tutorials.sh logs
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: logs-${{ matrix.tutorial }}-${{ matrix.system }}
          path: target/logs
