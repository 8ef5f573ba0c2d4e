# Runs the README's test command for each change.
name: ci

on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      # Without root, the guards that need network namespaces would be skipped.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask ci
