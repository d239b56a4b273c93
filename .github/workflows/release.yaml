# Turns a tag into a draft release. See docs/releasing.md.
name: Release
on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
permissions:
  contents: read
defaults:
  run:
    shell: bash
jobs:
  # The dependencies' build scripts run here, so this job gets no key.
  build:
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    timeout-minutes: 120
    strategy:
      matrix:
        arch: [amd64, arm64]
    env:
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Install the tools
        run: |
          apt-get update
          apt-get install --yes debhelper lowdown lintian systemd gcc-aarch64-linux-gnu qemu-user
          rustup target add aarch64-unknown-linux-gnu
          git config --global --add safe.directory "$PWD"
      - name: List the stale pins
        run: packaging/pins
        continue-on-error: true
      - run: packaging/build --arch "$ARCH" --out packages
      - run: packaging/check packages
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.arch }}
          path: packages
  release:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
      - run: sudo apt-get update && sudo apt-get install --yes apt-utils lintian
      - name: Sign the release
        env:
          RELEASE_KEY: ${{ secrets.RELEASE_KEY }}
        run: |
          gpg --batch --import <<<"$RELEASE_KEY"
          key=$(gpg --with-colons --list-secret-keys | awk -F: '$1 == "sec" { print $5 }')
          packaging/release --key "$key" --packages amd64 --packages arm64
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." target/publish/*
