# A tag such as v0.1.0 publishes the command, its image and the crates. Each job can run again. See RELEASING.md.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

env:
  PORTOLAN_REPOSITORY: ${{ github.server_url }}/${{ github.repository }}

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - name: the tag is the version of both workspaces
        run: |
          for manifest in Cargo.toml adapters/Cargo.toml; do
            grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" "$manifest"
          done
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run
      - run: cargo xtask package

  command:
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, platform: linux-amd64 }
          - { runner: ubuntu-24.04-arm, platform: linux-arm64 }
          - { runner: macos-15, platform: macos-arm64 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: .ci/build-command out
      - run: out/portolan check deploy/compose/resources --deny-warnings
      - run: cp LICENSE out && tar -czf portolan-${{ matrix.platform }}.tar.gz -C out portolan LICENSE
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.platform }}
          path: portolan-${{ matrix.platform }}.tar.gz
          overwrite: true

  archives:
    needs: [check, command]
    runs-on: ubuntu-latest
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - run: |
          sha256sum portolan-*.tar.gz > SHA256SUMS
          gh release view "$GITHUB_REF_NAME" ||
            gh release create "$GITHUB_REF_NAME" --verify-tag --notes "$PORTOLAN_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md"
          gh release upload --clobber "$GITHUB_REF_NAME" portolan-*.tar.gz SHA256SUMS

  image:
    needs: [check, command]
    runs-on: ubuntu-latest
    permissions:
      contents: read
      packages: write
    env:
      REGISTRY: ${{ vars.IMAGE_REGISTRY }}
      TOKEN: ${{ secrets.IMAGE_TOKEN || github.token }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - run: |
          image=${REGISTRY:?set the variable IMAGE_REGISTRY}/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}
          for arch in amd64 arm64; do
            mkdir "$arch" && tar -xzf "portolan-linux-$arch.tar.gz" -C "$arch"
            buildah build --file deploy/Containerfile --build-context "binary=$arch" --platform "linux/$arch" \
              --label "org.opencontainers.image.source=$PORTOLAN_REPOSITORY" --manifest "$image" .
          done
          buildah login --username "$GITHUB_ACTOR" --password-stdin "$REGISTRY" <<<"$TOKEN"
          buildah manifest push --all "$image" "docker://$image"

  crates:
    needs: [check, command]
    runs-on: ubuntu-latest
    # The first release waits ten minutes for each crate after the fifth.
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v4
      - run: sed -i "/^\[package\]$/a repository = \"$PORTOLAN_REPOSITORY\"" crates/*/Cargo.toml adapters/portolan-*/Cargo.toml
      - run: cargo xtask publish --allow-dirty
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}
