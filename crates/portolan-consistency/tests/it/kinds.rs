use portolan_consistency::{Checks, FindingKind, Policy};
use portolan_core::Resource;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER};

use crate::world::{checks, keyed, resource, shown, snapshot, whole};

fn aggregate(name: &str, members: &str) -> Resource {
    let text = format!(
        "cluster_type {{ name: \"aggregate\" typed_config {{ [@ext.clusters.aggregate.v3.ClusterConfig] {{ clusters: [{members}] }} }} }}"
    );
    resource(&CLUSTER, name, &text)
}

#[test]
fn a_cycle_of_aggregate_clusters_is_reported_once() {
    let alone = snapshot([aggregate("a", "\"a\"")]);
    let expected = "Cluster \"a\" › cluster_type › cluster_config › clusters[0] \"a\": it is a member of itself";
    assert_eq!(shown(&checks().check(&alone)), [expected]);

    let round = snapshot([
        aggregate("b", "\"c\""),
        aggregate("a", "\"x\", \"b\""),
        aggregate("c", "\"a\""),
        aggregate("outside", "\"b\""),
        resource(&CLUSTER, "x", ""),
    ]);
    let expected = "Cluster \"a\" › cluster_type › cluster_config › clusters[1] \"b\": it is a member of itself, through b, c";
    assert_eq!(shown(&checks().check(&round)), [expected]);
}

#[test]
fn cycles_that_contain_each_other_in_one_direction_are_reported_separately() {
    let linked = snapshot([
        aggregate("a", r#""b""#),
        aggregate("b", r#""a", "between""#),
        aggregate("between", r#""d""#),
        aggregate("c", r#""d""#),
        aggregate("d", r#""c", "e""#),
        aggregate("e", r#""e""#),
    ]);
    let report = checks().check(&linked);
    let names = Vec::from_iter(report.findings().iter().map(|found| found.name().as_str()));
    assert_eq!(names, ["a", "c", "e"]);
}

#[test]
fn a_cluster_that_mirrors_requests_to_itself_is_not_a_cycle() {
    let mirror = resource(
        &CLUSTER,
        "m",
        r#"typed_extension_protocol_options { key: "http" value {
        [@ext.upstreams.http.v3.HttpProtocolOptions] { request_mirror_policies { cluster: "m" } }
    } }"#,
    );
    assert!(checks().check(&snapshot([mirror])).is_clean());
}

#[test]
fn c379_a_resource_name_that_differs_from_the_name_in_the_body_is_found() {
    let cluster = keyed(&CLUSTER, "key", r#"name: "inner""#);
    let expected =
        "Cluster \"key\" \"inner\": the name in its body differs, and SotW clients use that one";
    assert_eq!(shown(&checks().check(&snapshot([cluster]))), [expected]);
}

#[test]
fn two_listeners_on_the_same_address_are_found() {
    let listener = |name: &str, address: &str| {
        resource(
            &LISTENER,
            name,
            &format!("address {{ socket_address {{ address: {address:?} port_value: 80 }} }}"),
        )
    };
    let clash = snapshot([
        listener("a", "10.0.0.1"),
        listener("b", "10.0.0.2"),
        listener("c", "10.0.0.1"),
    ]);
    let expected = "Listener \"c\" › address \"tcp 10.0.0.1:80\": also used by Listener \"a\"";
    assert_eq!(shown(&checks().check(&clash)), [expected]);
}

#[test]
fn an_alias_that_is_the_name_of_another_resource_is_found() {
    let cluster = |name: &str, alias: &str| {
        Resource::builder(CLUSTER, name, resource(&CLUSTER, name, "").body())
            .alias(alias)
            .build()
            .unwrap()
    };
    let names = snapshot([
        cluster("a", "c"),
        cluster("b", "c"),
        resource(&CLUSTER, "c", ""),
    ]);
    let expected = [
        "Cluster \"a\" › aliases \"c\": also used by Cluster \"c\"",
        "Cluster \"b\" › aliases \"c\": also used by Cluster \"c\"",
    ];
    assert_eq!(shown(&checks().check(&names)), expected);
    let one = snapshot([cluster("a", "c")]);
    assert!(checks().check(&one).is_clean());
}

#[test]
fn references_by_alias_count() {
    let mut edit = whole().edit();
    edit.remove(&ENDPOINT, "web");
    let body = resource(&ENDPOINT, "other", "").body();
    edit.upsert(Resource::builder(ENDPOINT, "other", body).alias("web"))
        .unwrap();
    assert!(checks().check(&edit.build()).is_clean());
}

#[test]
fn c354_an_xdstp_eds_cluster_without_a_service_name_is_found() {
    const NAME: &str = "xdstp://a/envoy.config.cluster.v3.Cluster/c";
    let eds = "type: EDS eds_cluster_config { eds_config @ADS";
    let endpoints = |name: &str| resource(&ENDPOINT, name, "");
    let without = snapshot([resource(&CLUSTER, NAME, &format!("{eds} }}"))]);
    let expected = format!(
        "Cluster {NAME:?} › eds_cluster_config: it has no service_name, which clients need to request its endpoints"
    );
    assert_eq!(shown(&checks().check(&without)), [expected]);
    let with = snapshot([
        resource(&CLUSTER, NAME, &format!("{eds} service_name: \"e\" }}")),
        endpoints("e"),
    ]);
    assert!(checks().check(&with).is_clean());
}

#[test]
fn a_limited_report_keeps_the_most_severe_findings() {
    let mut edit = whole().edit();
    edit.remove(&CLUSTER, "als").remove(&CLUSTER, "web");
    let report = checks().with_most_shown(2).check(&edit.build());
    let shown = shown(&report);
    assert_eq!((shown.len(), report.total()), (2, 3));
    assert!(
        shown[0].contains("\"web\"") && shown[1].contains("\"als\""),
        "{shown:?}"
    );
    assert_eq!(report.to_string(), format!("{}; and 2 more", shown[0]));
}

#[test]
fn strict_checks_deny_errors_and_report_the_rest() {
    let cycle = snapshot([aggregate("a", "\"a\"")]);
    let missing = snapshot([aggregate("a", "\"b\"")]);
    let unreferenced = snapshot([keyed(&ENDPOINT, "e", r#"cluster_name: "e""#)]);
    let log = r#"access_log { typed_config { [@ext.access_loggers.grpc.v3.TcpGrpcAccessLogConfig] {
        common_config { grpc_service { envoy_grpc { cluster_name: "logs" } } }
    } } }"#;
    let soft = snapshot([resource(&LISTENER, "l", log)]);
    let table = [
        (cycle, true),
        (missing.clone(), true),
        (unreferenced, false),
        (soft, false),
    ];
    for (snapshot, is_denied) in table {
        let report = Checks::strict().check(&snapshot);
        assert_eq!(
            (report.total(), report.is_denied()),
            (1, is_denied),
            "{report}"
        );
    }
    let lenient = Checks::strict().with_policy(FindingKind::Missing, Policy::Warn);
    assert!(!lenient.check(&missing).is_denied());
    let policies = [FindingKind::Cycle, FindingKind::Unreferenced].map(|kind| lenient.policy(kind));
    assert_eq!(policies, [Policy::Deny, Policy::Warn]);
}
