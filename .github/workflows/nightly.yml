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
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/install nightly
      - run: cargo xtask nightly
      # No tier checks advisories, because they need the internet.
      - name: advisories
        if: ${{ !cancelled() }}
        run: |
          target/tools/bin/cargo-deny check --config deny.toml advisories
          target/tools/bin/cargo-deny --manifest-path adapters/Cargo.toml check --config deny.toml advisories
