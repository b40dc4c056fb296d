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
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - name: the tag is the version of both workspaces
        run: |
          for manifest in Cargo.toml adapters/Cargo.toml; do
            grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" "$manifest"
          done
      - uses: ./.github/actions/toolchain
      - uses: ./.github/actions/scripting
      - uses: mamba-org/setup-micromamba@v3
      - run: .ci/run
      - run: cargo xtask install

  command:
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, name: portolan-linux-amd64, linking: glibc }
          - { runner: ubuntu-24.04-arm, name: portolan-linux-arm64, linking: glibc }
          - { runner: macos-15, name: portolan-macos-arm64, linking: macos }
          # These two are only for the image.
          - { runner: ubuntu-24.04, name: image-amd64, linking: static }
          - { runner: ubuntu-24.04-arm, name: image-arm64, linking: static }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchain
      # A program needs the glibc of its build or a newer one. This container has 2.34, like RHEL 9 and Amazon Linux 2023.
      - if: matrix.linking == 'glibc'
        run: |
          docker run --rm --volume "$PWD:/source" --volume "$(rustc --print sysroot):/rust:ro" --workdir /source almalinux:9 \
            bash -c 'dnf install --assumeyes --quiet --enablerepo=crb findutils gcc protobuf-compiler protobuf-devel &&
              PATH=/rust/bin:$PATH .ci/build-command out'
      - if: matrix.linking == 'macos'
        run: brew install protobuf && .ci/build-command out
      - if: matrix.linking == 'static'
        run: |
          sudo apt-get update -qq && sudo apt-get install -y -qq --no-install-recommends protobuf-compiler libprotobuf-dev
          .ci/build-command --static out
      - run: out/portolan check deploy/compose/resources --deny-warnings
      - run: tar -czf ${{ matrix.name }}.tar.gz -C out portolan LICENSE THIRD-PARTY-LICENSES.txt
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.name }}
          path: ${{ matrix.name }}.tar.gz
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
      - uses: actions/download-artifact@v8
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
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          merge-multiple: true
      - run: |
          image=${REGISTRY:?set the variable IMAGE_REGISTRY}/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}
          for arch in amd64 arm64; do
            mkdir "$arch" && tar -xzf "image-$arch.tar.gz" -C "$arch"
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
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchain
      - run: cargo xtask publish
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}
