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
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - name: Install the keys of Debian, for the machines of the tests
        run: sudo apt-get update && sudo apt-get install --yes debian-archive-keyring
      - name: Run everything as root
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run
