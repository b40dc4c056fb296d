//! The gates of the two tiers, and the lanes of the first. `tier.rs` runs them.

use crate::clients_lane::{day, first_contact, grpc, interop, test_envoy, traffic};
use crate::nightly::{
    adapters, attack, clients, codegen, docs, features, growth, install, minimal,
    other_dependencies, page, status, validate_diff, verdicts,
};
use crate::program;
use crate::static_lane::{
    alerts, api, book, dependencies, fmt, layers, lint, scripts, settings, sizes, spelling,
    upgrade, version, words, workflows,
};
use crate::tests_lane::{conformance, quick, test};
use crate::tier::{Gate, Lane, gate, gate_with_variants};

/// The gates for each change. No lane needs another one, so the workflow `ci.yml` has a job for each.
pub(crate) const CI: &[Lane] = &[
    Lane::new("static", STATIC),
    Lane::new("tests", TESTS),
    Lane::new("clients", CLIENTS),
];

/// The gates that run none of our libraries' code.
#[rustfmt::skip]
const STATIC: &[Gate] = &[
    gate("fmt", "formatting", fmt::run),
    gate("layers", "crates depend on each other as designed", layers::run),
    gate("sizes", "source files, the manual's first section and the known limits stay small", sizes::run),
    gate("words", "no machine paths, no registry hosts", words::run),
    gate("version", "the manifests have the newest version of the changelog", version::run),
    gate("spelling", "typos finds no misspelled word", spelling::run),
    gate("book", "relative links in Markdown work, and mdBook builds the manual", book::run),
    gate("settings", "the reference of the settings follows the rustdoc", settings::check),
    gate("dependencies", "permissive licences, one version of each crate, and few of them", dependencies::run),
    gate("workflows", "actionlint on the workflow files", workflows::run),
    gate("alerts", "each alert for Prometheus can fire", alerts::run),
    gate("scripts", "linters and type checkers for shell, Python and JavaScript", scripts::run),
    gate("lint", "clippy on every target of the main workspace and of adapters/, warnings denied", lint::run),
    gate("api", "the API listings are current, and rustdoc has no warning", api::check),
    gate("upgrade", "the programs in the last release's docs still compile, or have an upgrade step", upgrade::run),
];

#[rustfmt::skip]
const TESTS: &[Gate] = &[
    gate("test", "the test command of README.md, then the whole workspace with all fixed cases", test::run),
    gate("conformance", "each protocol rule and known fault had a passing test in that run", conformance::run),
];

/// The gates with real clients. Only `day` judges durations, with five times its stated limits. The deadlines of the
/// others only end a wait that would never end. They run one after the other, so that none slows another one down.
#[rustfmt::skip]
const CLIENTS: &[Gate] = &[
    gate("programs", "the programs of this lane compile", program::run),
    gate("first-contact", "the first steps of README.md and of the guide work with a real Envoy", first_contact::run),
    gate("interop", "a real Envoy obeys", interop::run),
    gate("test-envoy", "the tests of TestEnvoy, of the testing guide and of the gateway examples pass", test_envoy::run),
    gate("traffic", "Envoy loses no requests while its configuration changes", traffic::run),
    gate("day", "the tenants of a busy gateway are independent, and its status is true", day::short),
    gate("grpc", "grpcio loses no calls while its configuration changes", grpc::python),
];

/// The gates that take long, or that need a machine without other load.
#[rustfmt::skip]
pub(crate) const NIGHTLY: &[Gate] = &[
    gate("steering", "quarantine, rollouts and restarts with real Envoys", traffic::steering),
    gate_with_variants("long-runs", "the busy day with a new seed and the stated time limits; explanations of 100,000 random requests", &[
        ("day", day::long),
        ("explain", interop::explain),
    ]),
    gate_with_variants("other-clients", "grpc-go, junction-core and tonic-xds follow changes, and gRPC behaves as the checks say", &[
        ("go", grpc::go),
        ("rules", grpc::rules),
        ("junction", clients::junction),
        ("tonic", clients::tonic_canary),
    ]),
    gate("attack", "hostile clients do not affect others", attack::run),
    gate("page", "the fleet page works in a browser", page::run),
    gate("status", "JSON, CSDS and metrics agree with 20 Envoys and gRPC clients", status::run),
    gate("schema", "schema validation agrees with the reference implementation", validate_diff::gate),
    gate("verdicts", "the checks and Envoy reject the same configurations, written and generated", verdicts::run),
    gate("fields", "the schema has each field of the tested Envoy, and its further fields are listed", codegen::fields),
    gate_with_variants("old-envoy", "the gates interop and test-envoy with the oldest tested Envoy", &[
        ("interop", interop::old),
        ("test-envoy", test_envoy::old),
    ]),
    gate("codegen", "generated code is up to date", codegen::check),
    gate_with_variants("adapters", "the tests of adapters/ and of `serve --etcd`, without a server and with each real one", &[
        ("units", adapters::units),
        ("etcd", adapters::run),
        ("replicas", adapters::replicas),
        ("kubernetes", adapters::kubernetes),
        ("postgres", adapters::postgres),
    ]),
    gate("all-cases", "the tests of the whole workspace with all random cases", test::all_cases),
    gate("other-lints", "clippy on fuzz/ and tests/real/clients/rust, warnings denied", lint::other_workspaces),
    gate("docs", "rustdoc on all libraries and programs, warnings denied", docs::run),
    gate("upgrade-tests", "the tests of the last release's examples pass after the upgrade steps", upgrade::tests),
    gate("features", "each feature of each library compiles alone", features::run),
    gate("install", "each package builds, and the first chapter and `cargo install` work from them and from the last commit", install::run),
    gate("other-versions", "programs build beside other versions of rusqlite, and export metrics with each exporter", other_dependencies::run),
    gate("growth", "the cost of a stream does not grow with the number of resources", growth::run),
    gate("minimal", "compiles with the oldest allowed dependencies", minimal::run),
];

/// The gates that show most mistakes within two minutes, if only a few crates changed. They need only Rust.
#[rustfmt::skip]
pub(crate) const QUICK: &[Gate] = &[
    gate("fmt", "", fmt::run),
    gate("layers", "", layers::run),
    gate("sizes", "", sizes::run),
    gate("words", "", words::run),
    gate("lint", "", lint::main_workspace),
    gate("quick", "", quick::run),
];

/// Finds a gate of either tier.
pub(crate) fn find(name: &str) -> Option<&'static Gate> {
    all().find(|gate| gate.name == name)
}

fn all() -> impl Iterator<Item = &'static Gate> {
    CI.iter().flat_map(|lane| lane.gates).chain(NIGHTLY)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_gate_has_its_own_name() {
        let mut names = BTreeSet::new();
        for gate in all() {
            assert!(names.insert(gate.name), "{} is listed twice", gate.name);
        }
    }

    #[test]
    fn the_workflow_has_a_job_for_each_lane() {
        let names: Vec<_> = CI.iter().map(|lane| lane.name).collect();
        let matrix = format!("lane: [{}]", names.join(", "));
        let workflow = include_str!("../../.github/workflows/ci.yml");
        assert!(workflow.contains(&matrix), "ci.yml lacks `{matrix}`");
    }

    /// No other check shows that the crates compile with their `rust-version`.
    #[test]
    fn the_workflows_use_the_minimum_rust() {
        let action = include_str!("../../.github/actions/toolchain/action.yml");
        let minimum = env!("CARGO_PKG_RUST_VERSION");
        assert!(action.contains(&format!("default: \"{minimum}.")));
    }
}
