# Builds the packages for a tag such as v1.2.3 and attaches them to a draft release. A maintainer
# reviews the draft and publishes it: see "Making a release" in CONTRIBUTING.md.
name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # The packages take their version from Cargo.toml, whatever the tag is called.
      - name: Check that the tag matches the version of the workspace
        run: |
          version=$(sed -n '/^\[workspace\.package\]/,/^\[/s/^version = "\(.*\)"$/\1/p' Cargo.toml)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but Cargo.toml has version $version." \
              "Delete the tag, then correct the version or tag the commit as v$version."
            exit 1
          fi
      # The portable compilers come from conda-forge.
      - uses: mamba-org/setup-micromamba@v3
      # As root, the task installs the packaging tools that the runner lacks.
      - name: Build all packages as root
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask dist --all
      # The daemon does not start, because the runner has no cluster.conf.
      - name: Install the Debian package and run its programs
        run: |
          sudo apt-get update
          sudo apt-get install --yes ./target/dist/cmand_*_amd64.deb
          for program in cmand cman; do
            "/usr/sbin/$program" --version | grep --fixed-strings --line-regexp \
              "$program ${GITHUB_REF_NAME#v}"
          done
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: target/dist
          if-no-files-found: error

  # A separate job, so that no build script of a dependency runs with a token that can write.
  draft:
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - name: Check that all six packages have arrived intact
        run: |
          sha256sum --check --strict SHA256SUMS
          test "$(wc --lines <SHA256SUMS)" -eq 6
      - name: Create the draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag \
            --title "cman ${GITHUB_REF_NAME#v}" \
            --notes "Read docs/manual/releases.md before you upgrade a cluster." \
            ./cmand* SHA256SUMS
