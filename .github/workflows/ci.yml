name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  all:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      # Each release of Clippy has new lints, so this version is raised by a commit of its own.
      RUSTUP_TOOLCHAIN: 1.95.0
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Install Rust
        run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - uses: mamba-org/setup-micromamba@v3
      - name: Install the keys of Debian, for the machines of the tests
        run: sudo apt-get update && sudo apt-get install --yes debian-archive-keyring
      - name: Run everything as root
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run
