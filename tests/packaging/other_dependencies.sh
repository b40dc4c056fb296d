#!/usr/bin/env bash
# Builds programs that use Portolan beside other versions of its dependencies, without our lock file.
# With the argument `resolve`, it only checks that Cargo finds versions.
set -euo pipefail
repository=$(realpath "$(dirname "$0")/../..")
page=$repository/docs/reference/metrics.md
mode=${1:-build}
# The Prometheus exporters for the two versions of `metrics` to which Portolan records.
newer_exporter=0.19
older_exporter=0.18
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Usage: new_package NAME FEATURES
new_package() {
    cd "$work"
    cargo new --quiet --vcs none "$1"
    cd "$1"
    cargo add --quiet portolan --path "$repository/crates/portolan" --features "$2"
}

# Usage: resolve NAME ARGUMENTS_OF_CARGO_ADD...
resolve() {
    new_package "$1" store
    cargo add --quiet "${@:2}"
    cargo generate-lockfile --quiet
    echo "$1: $(versions rusqlite libsqlite3-sys sqlx)"
}

versions() {
    for name in "$@"; do
        grep -A1 "^name = \"$name\"$" Cargo.lock | sed -n "s/^version = /$name /p" || true
    done | xargs
}

# Runs the program of the page, and one that uses the store beside its own SQLite. `extra_check` is the part of `bundled-full` that
# makes rusqlite stricter. Usage: run NAME EXPORTER RUSQLITE
run() {
    new_package "$1" admin,metrics,store
    cargo add --quiet "metrics-exporter-prometheus@$2" --no-default-features
    cargo add --quiet tokio --features macros,rt-multi-thread
    cargo add --quiet "$3" --features extra_check
    cargo add --quiet tracing-subscriber --no-default-features --features fmt
    # shellcheck disable=SC2016
    sed -n '/^```rust/,/^```$/p' "$page" | grep -v '^```' >src/main.rs
    mkdir src/bin
    cat >src/bin/store.rs <<'END'
fn main() -> Result<(), portolan::prelude::BoxError> {
    use portolan::steering::DiskStore;

    tracing_subscriber::fmt::init();
    drop(DiskStore::open("state.db")?);
    let name_is_no_utf8 = "INSERT INTO archives VALUES (CAST(x'ff' AS TEXT), 0, x'')";
    rusqlite::Connection::open("state.db")?.execute(name_is_no_utf8, [])?;
    drop(DiskStore::open("state.db")?);
    let query = "SELECT count(*) FROM archives";
    let groups: i64 = rusqlite::Connection::open("state.db")?.query_row(query, [], |row| row.get(0))?;
    assert_eq!(groups, 0);
    Ok(())
}
END
    cargo run --quiet --bin store >"$work/$1.log"
    grep -q 'the store is damaged' "$work/$1.log"
    cargo run --quiet --bin "$1" >metrics.txt
    grep -x 'portolan_translations_total{outcome="published"} 1' metrics.txt
    grep -x 'portolan_stuck_groups{cause="panicked"} 0' metrics.txt
    grep -E '^# (HELP|TYPE) ' metrics.txt | sort >"$work/$1.series"
    echo "$1: $(versions rusqlite metrics metrics-exporter-prometheus)"
}

resolve newest-rusqlite rusqlite
resolve released-rusqlite rusqlite@0.39
resolve newest-sqlx sqlx --features sqlite
resolve older-sqlx sqlx@0.8 --features sqlite

# A reader adds the newest exporter, so Portolan must record to its version of `metrics`.
new_package newest-exporter metrics
cargo add --quiet metrics-exporter-prometheus --no-default-features
newest=$(sed -n 's/^metrics-exporter-prometheus.*version = "\([0-9]*\.[0-9]*\).*/\1/p' Cargo.toml)
if [[ $newest != "$newer_exporter" ]]; then
    echo "the newest exporter is $newest; see RELEASING.md" >&2
    exit 1
fi

if [[ $mode == build ]]; then
    run newest "$newer_exporter" rusqlite
    run oldest "$older_exporter" rusqlite@0.32
    diff "$work/newest.series" "$work/oldest.series"
    # Only the SQLite of the oldest one has the WAL fault.
    [[ $(cd "$work" && grep -l 'can corrupt a store' newest.log oldest.log) == oldest.log ]]
fi
