#!/usr/bin/env bash
# Follows docs/guide/first-control-plane.md in an empty folder: saves its files, and runs its commands.
# ENVOY_BIN is the absolute path of Envoy. Needs the ports 9001, 10000 and 18000. The argument says where Portolan comes from:
#
#   built PROGRAM   nothing is compiled, and PROGRAM stands for the page's program
#   git URL         the repository, as on the page
#   packages DIR    the unpacked packages in DIR
#
# The last two also install the command.
set -euo pipefail
page=$(realpath "$(dirname "$0")/../../docs/guide/first-control-plane.md")
origin=$1
export PORTOLAN=$2
# Another program on one of the ports could answer in place of ours.
python3 -c 'import socket
for port in 9001, 10000, 18000: socket.create_server(("", port)).close()'
work=$(mktemp -d)
trap 'jobs -p | xargs -r kill; wait; rm -rf "$work"' EXIT
cd "$work"
mkdir bin
ln -s "$ENVOY_BIN" bin/envoy
PATH=$work/bin:$PATH

case $origin in
built)
    # shellcheck disable=SC2016
    printf '%s\n' '#!/bin/sh' 'case $1 in new) mkdir -p "$2/src" ;; run) exec "$PORTOLAN" ;; esac' >bin/cargo
    chmod +x bin/cargo
    ;;
git) install=(--locked --git "$PORTOLAN" portolan-cli) ;;
packages)
    mkdir .cargo
    echo '[patch.crates-io]' >.cargo/config.toml
    # Cargo also resolves the optional dependency of the command on an adapter.
    for package in "$PORTOLAN"/* "$PORTOLAN"/../../adapters/packages/portolan-etcd-*; do
        name=$(basename "$package")
        echo "${name%-*} = { path = \"$package\" }" >>.cargo/config.toml
    done
    install=(--path "$PORTOLAN"/portolan-cli-* --config "$work/.cargo/config.toml")
    ;;
esac

# A comment before a block names the file that the block is.
awk '/^<!-- .* -->$/ { file = $2; next }
    /^```./ { inside = file != "" || $0 == "```sh"; if (file) print "cat >" file " <<\047END\047"; next }
    /^```$/ { if (file) print "END"; file = ""; inside = 0; next }
    inside' "$page" >steps.sh
if [[ $origin == packages ]]; then
    sed -i 's/^cargo add portolan .*/echo '\''portolan = "0.1"'\'' >>Cargo.toml/' steps.sh
fi
# shellcheck source=/dev/null
source steps.sh >"$work/output"
grep 'hello from the backend' "$work/output"

if [[ $origin != built ]]; then
    cargo install --quiet --debug --root "$work" "${install[@]}"
    "$work/bin/portolan" --version
fi
