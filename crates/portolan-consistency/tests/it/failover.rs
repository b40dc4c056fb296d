//! The missing clusters of a failover under the default checks.

#![expect(clippy::unwrap_used, reason = "fixtures fail by panicking")]

use std::sync::Arc;

use portolan_consistency::{Checker, Checks, Policy};
use portolan_core::{Resource, Snapshot};
use portolan_resources::{TypedResource, build};

use crate::world::{shown, snapshot};

pub(crate) fn built(message: &impl TypedResource) -> Resource {
    message.to_resource().build().unwrap()
}

/// A host with a failover for each list of backends. Only `pool`, `other-pool` and `provider` exist.
fn gateway(failovers: &[&[&str]]) -> Snapshot {
    let mut builder = Snapshot::builder();
    let mut routes = Vec::new();
    for (at, names) in failovers.iter().enumerate() {
        let backends = Vec::from_iter(names.iter().map(|name| build::static_cluster(*name, [])));
        let failover = build::failover(at.to_string(), &backends).unwrap();
        routes.push(failover.route(format!("/{at}")));
        for cluster in failover.clusters() {
            builder.insert_shared(built(cluster)).unwrap();
        }
    }
    for name in ["pool", "other-pool", "provider"] {
        let backend = build::static_cluster(name, []);
        builder.insert_shared(built(&backend)).unwrap();
    }
    let table = build::route_configuration("r", [build::virtual_host("all", ["*"], routes)]);
    builder.insert_shared(built(&table)).unwrap();
    builder.build()
}

/// The missing clusters that deny the change.
fn denied(old: &[&[&str]], new: &[&[&str]]) -> Vec<String> {
    let mut checker = Checker::new(Arc::new(Checks::default()));
    let report = checker.check_change(Some(&gateway(old)), &gateway(new));
    let findings = report.findings().iter();
    let denials = findings.filter(|finding| finding.policy() == Policy::Deny);
    denials.map(|finding| finding.value().to_owned()).collect()
}

const WORKING: &[&str] = &["pool", "provider"];
const OTHER: &[&str] = &["other-pool", "provider"];

#[test]
fn a_missing_backend_that_replaces_a_working_one_is_denied() {
    for backends in [["pool", "missing"], ["missing", "provider"]] {
        assert_eq!(denied(&[WORKING], &[&backends]), ["missing"]);
        assert_eq!(denied(&[WORKING, OTHER], &[&backends, OTHER]), ["missing"]);
    }
}

#[test]
fn a_missing_backend_that_replaces_nothing_is_accepted() {
    let none = [""; 0];
    for backends in [
        ["pool", "provider", "missing"],
        ["missing", "provider", "pool"],
    ] {
        assert_eq!(denied(&[WORKING], &[&backends]), none);
    }
    assert_eq!(denied(&[WORKING], &[WORKING, &["missing"]]), none);
    let with_gap: &[&str] = &["pool", "missing"];
    assert_eq!(denied(&[with_gap], &[&["other-pool", "missing"]]), none);
    assert_eq!(denied(&[with_gap], &[&["pool", "missing-too"]]), none);
}

#[test]
fn the_finding_for_forgotten_clusters_names_their_method() {
    let pool = build::static_cluster("pool", []);
    let failover = build::failover("chat", [&pool]).unwrap();
    let routes = [failover.route("/a"), build::prefix_route("/b", "plain")];
    let table = build::route_configuration("r", [build::virtual_host("all", ["*"], routes)]);
    let findings = shown(&Checks::default().check(&snapshot([built(&table), built(&pool)])));
    let has_hint = |cluster: &str| {
        let finding = findings.iter().find(|finding| finding.contains(cluster));
        finding.map(|finding| finding.contains("`Failover::clusters`"))
    };
    assert_eq!(has_hint("/1-pool"), Some(true), "{findings:?}");
    assert_eq!(has_hint("plain"), Some(false), "{findings:?}");
}
