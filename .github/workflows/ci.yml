name: ci

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

jobs:
  lanes:
    name: ${{ matrix.lane }}
    strategy:
      fail-fast: false
      matrix:
        lane: [static, tests, clients]
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          # The gates `upgrade` and `scripts` read released commits.
          fetch-depth: 0
      - uses: ./.github/actions/toolchain
      - uses: ./.github/actions/scripting
      - uses: mamba-org/setup-micromamba@v3
      # The compiled dependencies of both workspaces. Our own crates are left out, because a checkout makes them outdated.
      - uses: actions/cache@v5
        with:
          key: ${{ matrix.lane }}-${{ runner.os }}-${{ hashFiles('Cargo.*', 'adapters/Cargo.*', '.cargo/config.toml', '.github/actions/toolchain/*') }}
          path: |
            ~/.cargo/registry
            target/debug/.fingerprint
            target/debug/build
            target/debug/deps/lib*
            !target/debug/deps/libportolan*
      - run: .ci/run ${{ matrix.lane }}

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchain
      # Linux answers on all of 127.0.0.0/8, and macOS only on the first address.
      - run: for host in {2..9}; do sudo ifconfig lo0 alias "127.0.0.$host"; done
      - run: cargo test --workspace --locked --no-fail-fast

  windows:
    runs-on: windows-latest
    timeout-minutes: 60
    env:
      RUSTFLAGS: -D warnings
      # Otherwise aws-lc needs the assembler NASM.
      AWS_LC_SYS_PREBUILT_NASM: "1"
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchain
      - run: cargo check --workspace --all-targets --locked
