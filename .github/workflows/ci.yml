name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    # Advisories appear without a push.
    - cron: "0 6 * * 1"

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    container:
      image: rust:1.100-bookworm
      # The full test tier creates network namespaces and mounts file systems.
      options: --privileged --init
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - name: Install micromamba
        run: >
          curl -fsSL https://micro.mamba.pm/api/micromamba/linux-64/latest
          | tar -xj -C /usr/local bin/micromamba
      - run: .ci/run

  targets:
    runs-on: ubuntu-latest
    container: rust:1.100-bookworm
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - run: rustup target add aarch64-apple-darwin aarch64-unknown-linux-gnu
      - run: scripts/check-targets

  advisories:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          arguments: --workspace
          command: check advisories
