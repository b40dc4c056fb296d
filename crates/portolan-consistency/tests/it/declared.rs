//! Incomplete snapshots that are correct.

use portolan_consistency::{FindingKind, Policy};
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_core::{ResourceFailure, Snapshot};

use crate::world::{checks, eds_cluster, resource, shown, snapshot, whole};

const NONE: [&str; 0] = [];

#[test]
fn b71_a_snapshot_of_route_configurations_only_has_no_missing_resources() {
    let report = checks().check(&snapshot([resource(&ROUTE, "r", "")]));
    assert_eq!(
        shown(&report),
        ["RouteConfiguration \"r\": nothing refers to it"]
    );
    assert_eq!(report.count(FindingKind::Missing), 0);
}

#[test]
fn b71_missing_endpoints_and_unreferenced_endpoints_are_different_findings() {
    let report = checks().check(&snapshot([eds_cluster("c")]));
    assert_eq!(report.count(FindingKind::Missing), 1);
    assert_eq!(report.total(), 1);
    let report = checks().check(&snapshot([resource(&ENDPOINT, "extra", "")]));
    assert_eq!(report.count(FindingKind::Unreferenced), 1);
    assert_eq!(report.total(), 1);
}

#[test]
fn b71_resources_of_types_that_the_snapshot_does_not_cover_are_not_missing() {
    let mut builder = Snapshot::builder();
    builder.insert_shared(eds_cluster("c")).unwrap();
    builder.cover_only([CLUSTER]);
    assert_eq!(shown(&checks().check(&builder.build())), NONE);
    let mut builder = Snapshot::builder();
    builder.insert_shared(resource(&ENDPOINT, "c", "")).unwrap();
    builder.cover_only([ENDPOINT]);
    assert_eq!(shown(&checks().check(&builder.build())), NONE);
}

#[test]
fn b71_external_resources_are_not_missing() {
    let clusters = snapshot([eds_cluster("local")]);
    assert_eq!(checks().check(&clusters).total(), 1);
    let by_name = checks().with_external(ENDPOINT, ["local"]);
    assert_eq!(shown(&by_name.check(&clusters)), NONE);
    let by_type = checks().with_external_type(ENDPOINT);
    assert_eq!(shown(&by_type.check(&clusters)), NONE);
}

#[test]
fn b72_resources_from_files_other_servers_or_inline_configuration_are_not_missing() {
    let sources = [
        r#"type: EDS eds_cluster_config { eds_config { path_config_source { path: "/eds" } } }"#,
        r#"type: EDS eds_cluster_config { eds_config { api_config_source { api_type: GRPC } } }"#,
        r#"type: STATIC load_assignment { cluster_name: "c" }"#,
    ];
    for source in sources {
        let snapshot = snapshot([resource(&CLUSTER, "c", source)]);
        assert_eq!(shown(&checks().check(&snapshot)), NONE);
    }
    let listeners = snapshot([
        resource(
            &LISTENER,
            "inline",
            r#"filter_chains { filters { name: "h" typed_config { [@HCM] { route_config { name: "r" } } } } }"#,
        ),
        resource(
            &LISTENER,
            "other",
            r#"filter_chains { filters { name: "h" typed_config { [@HCM] {
            rds { config_source { api_config_source { api_type: GRPC } } route_config_name: "r" }
        } } } }"#,
        ),
    ]);
    assert_eq!(shown(&checks().check(&listeners)), NONE);
}

#[test]
fn a_resource_with_an_error_is_not_missing() {
    let mut edit = whole().edit();
    edit.upsert_failure(
        ENDPOINT,
        "web",
        ResourceFailure::unavailable("the registry is away"),
    )
    .unwrap();
    assert_eq!(shown(&checks().check(&edit.build())), NONE);
}

#[test]
fn resources_of_an_external_type_are_found() {
    let checks = checks().with_external_type(ENDPOINT);
    let report = checks.check(&whole());
    let expected =
        "ClusterLoadAssignment: another source serves this type; resources in this snapshot: 2";
    assert_eq!(shown(&report), [expected]);
    assert_eq!(report.findings()[0].kind(), FindingKind::ServedElsewhere);
}

#[test]
fn b74_only_the_refuse_policy_refuses_a_snapshot() {
    let clusters = snapshot([eds_cluster("c")]);
    assert!(!checks().check(&clusters).is_denied());
    for &kind in FindingKind::ALL {
        let checks = checks().with_policy(kind, Policy::Deny);
        assert_eq!(
            checks.check(&clusters).is_denied(),
            kind == FindingKind::Missing
        );
    }
    let ignoring = checks().with_policy(FindingKind::Missing, Policy::Ignore);
    assert_eq!(shown(&ignoring.check(&clusters)), NONE);
}
