# Builds and tests the release files of a tag. They are attached to the run, and not published.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  linux:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    container:
      # The runner's own glibc would tie the program to newer systems.
      image: rust:1.100-bookworm
      # The Debian package's check creates namespaces and mounts file systems.
      options: --privileged --init
    timeout-minutes: 90
    steps: &steps
      - uses: actions/checkout@v4
      - name: Check that the tag is the version
        run: |
          version=$(cargo pkgid --locked -p tessera | sed 's/.*[#@]//')
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but Cargo.toml has version $version."
            exit 1
          fi
      - name: Install Debian's packages
        if: runner.os == 'Linux'
        run: |
          apt-get update -q
          apt-get install -q -y --no-install-recommends adduser dpkg-dev iproute2 python3-venv
      - name: Install the release tools
        run: |
          rustup component add llvm-tools
          scripts/release-tools "$RUNNER_TEMP/tools"
          echo "$RUNNER_TEMP/tools/bin" >> "$GITHUB_PATH"
      - run: cargo test --workspace --locked
      - run: scripts/release
      # maturin derives the tag from the program's symbols. RHEL 9 has glibc 2.34, and Ubuntu 22.04
      # and Debian 12 have later ones.
      - name: Check that glibc 2.34 is enough
        if: runner.os == 'Linux'
        run: ls target/artifacts/*-manylinux_2_34_*.whl
      - run: scripts/check-release
      - uses: actions/upload-artifact@v4
        with:
          name: tessera-${{ runner.os }}-${{ runner.arch }}
          path: target/artifacts
          if-no-files-found: error

  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps: *steps
