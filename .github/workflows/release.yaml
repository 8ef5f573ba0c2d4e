# Makes the files of a release on both architectures. For a tag, it publishes them once `ci` and the tests of both builds have passed.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yaml

  build:
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    # The program is built twice.
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag names this version
        if: github.ref_type == 'tag'
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: azure/setup-helm@v4
      - name: Install the Rust that Cargo.toml names
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal --component llvm-tools
          rustup default "$version"
      - name: Install the tools that the image in MinIO's place takes from this machine
        run: sudo apt-get update && sudo apt-get install --yes netcat-openbsd wget
      - run: cargo xtask release
      - name: Store an object with the archive, the package and both images
        env:
          FROM_RELEASE: target/release-files
        run: |
          python3 -m venv target/venv
          target/venv/bin/pip install --requirement tests/clients/requirements.txt
          target/venv/bin/python tests/containers/test_first_object.py
      # In a user namespace, root has no special rights over the files of the runner.
      - run: chmod o+x "$HOME"
      - name: Resolve names with the static program
        run: sudo target/venv/bin/python -m pytest tests/platforms/test_static_names.py --binary=target/program/holdfast
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.architecture }}
          path: target/release-files
          if-no-files-found: error

  publish:
    if: github.ref_type == 'tag'
    needs: [ci, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
      # Both builds have the chart and the dashboard. Those of amd64 are taken.
      - name: Merge the two builds
        run: |
          mkdir files
          for architecture in arm64 amd64; do
            (cd "$architecture" && sha256sum --check SHA256SUMS)
            cp "$architecture"/holdfast* files
          done
          cd files
          sha256sum holdfast* > SHA256SUMS
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" files/* --verify-tag --title "Holdfast ${GITHUB_REF_NAME#v}" --notes "See CHANGELOG.md."
