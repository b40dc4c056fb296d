name: nightly

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          # The `upgrade-tests` gate reads the released commit.
          fetch-depth: 0
      - uses: ./.github/actions/toolchain
      - uses: ./.github/actions/scripting
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          cache-dependency-path: "**/go.sum"
      - uses: mamba-org/setup-micromamba@v3
      - run: .ci/install nightly
      - run: cargo xtask nightly
      # No tier checks advisories, because they need the internet.
      - name: advisories
        if: ${{ !cancelled() }}
        run: |
          target/tools/bin/cargo-deny check --config deny.toml advisories
          target/tools/bin/cargo-deny --manifest-path adapters/Cargo.toml check --config deny.toml advisories

  # Shows what to fix before the version in .github/actions/toolchain rises. No release depends on it.
  newest-rust:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchain
        with:
          version: stable
      - run: sudo apt-get update -qq && sudo apt-get install -y -qq --no-install-recommends protobuf-compiler libprotobuf-dev
      - run: cargo xtask lint
