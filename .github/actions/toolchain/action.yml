name: toolchain
description: >-
  Selects the Rust of all workflows. The lints and the listings of the API depend on its version, so the Rust of a runner could
  fail a commit that has passed before. A rust-toolchain.toml would also force this version on each user of a clone.
inputs:
  version:
    description: The toolchain of rustup.
    default: "1.100.1"
runs:
  using: composite
  steps:
    - shell: bash
      env:
        VERSION: ${{ inputs.version }}
      run: |
        rustup toolchain install "$VERSION" --profile minimal --component clippy,rustfmt --no-self-update
        rustup default "$VERSION"
