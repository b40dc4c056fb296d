#!/usr/bin/env bash
# The steps of "Serve a directory" in docs/guide/files.md, with `portolan`, `envoy` and `curl` from the PATH.
# PORTOLAN and ENVOY_BIN can name other binaries by their absolute paths.
# Needs the ports 10000, 18000 and 18001.
set -euo pipefail
work=$(mktemp -d)
trap 'kill $(jobs -p); wait; rm -r "$work"' EXIT
cp -r "$(dirname "$0")/../../examples/resources" "$work"
cd "$work"

# expect TEXT COMMAND…: waits until the output of the command contains the text.
expect() {
    for _ in $(seq 300); do
        if [[ $("${@:2}") == *"$1"* ]]; then
            echo "$SECONDS s: $1"
            return
        fi
        sleep 0.2
    done
    echo "no \"$1\" from: ${*:2}" >&2
    tail ./*.log >&2
    exit 1
}

"${PORTOLAN:-portolan}" serve resources --admin 18001 >portolan.log 2>&1 &
"${PORTOLAN:-portolan}" bootstrap --id proxy-1 --cluster edge >envoy.yaml
"${ENVOY_BIN:-envoy}" -c envoy.yaml --disable-hot-restart >envoy.log 2>&1 &
expect hello curl -s localhost:10000
expect proxy-1 curl -s localhost:18001/api/v1/fleet

sed -i.old 's/hello/edited/' resources/routes.yaml
expect edited curl -s localhost:10000

sed -i.old 's/edited/repaired/; s/cluster: web/cluster: wbe/' resources/routes.yaml
expect 'routes.yaml:8:14: error[missing]' cat portolan.log
sleep 2
expect edited curl -s localhost:10000

sed -i.old 's/wbe/web/' resources/routes.yaml
expect repaired curl -s localhost:10000
