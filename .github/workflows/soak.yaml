# Runs each step of `cargo xtask soak` on a machine of its own, and checks the dependencies for advisories, every night and on demand.
name: soak

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    outputs:
      steps: ${{ steps.list.outputs.steps }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      - name: List the steps
        id: list
        shell: bash
        run: |
          steps=$(cargo xtask soak --list | jq --raw-input --null-input --compact-output '[inputs | split(" ")[0]] - ["apps"]')
          echo "steps=$steps" >> "$GITHUB_OUTPUT"

  soak:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.list.outputs.steps) }}
    runs-on: ubuntu-24.04
    # An hour for the step, and the rest for its builds. The step `release` builds the program twice.
    timeout-minutes: ${{ matrix.step == 'release' && 150 || 90 }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The last release is built from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/tools
      # In a user namespace, root has no special rights over the files of the runner.
      - run: chmod o+x "$HOME"
      # Without root, all that needs network namespaces or loop devices would be skipped, which fails the step.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask soak --only "$STEP"
        env:
          STEP: ${{ matrix.step }}

  # The manual names the versions of Debian 12, so this step runs in a container of that.
  apps:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: rust:bookworm
      # Some applications mount a bucket by FUSE.
      options: --init --device /dev/fuse --cap-add SYS_ADMIN --security-opt apparmor=unconfined
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      - run: cargo xtask soak --only apps

  # This job fails if RustSec's database has a vulnerability for a crate in Cargo.lock. Other advisories only warn.
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      - run: micromamba create --yes --prefix "$RUNNER_TEMP/audit" --override-channels --channel conda-forge cargo-audit=0.22.1
      - run: |
          "$RUNNER_TEMP/audit/bin/cargo-audit" audit
