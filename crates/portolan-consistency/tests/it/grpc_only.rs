//! Envoy's rules do not apply to the fields that gRPC skips, unless Envoy can read them.

use std::sync::Arc;

use portolan_consistency::schema::RegexLimit;
use portolan_consistency::{Checker, Checks, FindingKind};
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, SECRET};
use portolan_core::{Resource, Snapshot};

use crate::world::{resource, snapshot};

const ADDRESS: &str = r#"address { socket_address { address: "127.0.0.1" port_value: 80 } }"#;
const MIRROR: &str = r#"cluster: "web" request_mirror_policies { cluster: "absent" }"#;

fn checks() -> Checks {
    Checks::all(RegexLimit::ENVOY_DEFAULT).with_external(CLUSTER, ["web"])
}

fn manager(fields: &str) -> String {
    let router =
        r#"http_filters { name: "r" typed_config { [@ext.filters.http.router.v3.Router] {} } }"#;
    format!("{{ [@HCM] {{ route_config {{}} {fields} {router} }} }}")
}

fn client(name: &str, of_manager: &str) -> Resource {
    resource(
        &LISTENER,
        name,
        &format!(
            "{ADDRESS} api_listener {{ api_listener {} }}",
            manager(of_manager)
        ),
    )
}

fn bound(name: &str, of_manager: &str) -> Resource {
    let filter = format!(
        r#"filters {{ name: "h" typed_config {} }}"#,
        manager(of_manager)
    );
    resource(
        &LISTENER,
        name,
        &format!("{ADDRESS} filter_chains {{ {filter} }}"),
    )
}

fn proxy() -> Resource {
    bound("proxy", r#"stat_prefix: "h""#)
}

fn route(action: &str) -> String {
    format!(r#"routes {{ match {{ prefix: "" }} route {{ {action} }} }}"#)
}

fn routes(of_host: &str) -> Resource {
    resource(
        &ROUTE,
        "r",
        &format!(r#"virtual_hosts {{ name: "a" domains: "*" {of_host} }}"#),
    )
}

fn regex_route(regex: &str) -> Resource {
    routes(&format!(
        r#"routes {{ match {{ safe_regex {{ regex: {regex:?} }} }} route {{ cluster: "web" }} }}"#
    ))
}

fn secured(common: &str) -> Resource {
    let tls = format!(
        "[@ext.transport_sockets.tls.v3.UpstreamTlsContext] {{ common_tls_context {{ {common} }} }}"
    );
    resource(
        &CLUSTER,
        "c",
        &format!(r#"transport_socket {{ name: "t" typed_config {{ {tls} }} }}"#),
    )
}

/// Enough for segments, and for more violations than a validator reports.
fn unnamed_hosts(last: &str) -> Resource {
    let rule = route(r#"cluster: "web""#);
    let hosts = Vec::from_iter((0..300).map(|n| {
        format!(r#"virtual_hosts {{ domains: "host-{n}.of-a-large-mesh.example" {rule} }}"#)
    }));
    resource(&ROUTE, "r", &(hosts.concat() + last))
}

fn only_valid_for_grpc() -> Vec<Resource> {
    let provider =
        r#"default_validation_context { ca_certificate_provider_instance { instance_name: "a" } }"#;
    let secret = r#"validation_context_sds_secret_config { name: "absent" sds_config @ADS }"#;
    let aggregate = r#"cluster_type { name: "a" typed_config { [@ext.clusters.aggregate.v3.ClusterConfig] { clusters: "web" } } }"#;
    vec![
        unnamed_hosts(""),
        routes(r#"request_headers_to_remove: "host""#),
        routes(r#"request_headers_to_add { header { key: "a" value: "100%" } }"#),
        routes(&route(r#"cluster: "web" timeout { seconds: -1 }"#)),
        regex_route("/[a-z]{1,200}"),
        secured(&format!("combined_validation_context {{ {provider} }}")),
        secured(&format!(
            "combined_validation_context {{ {provider} {secret} }}"
        )),
        resource(&CLUSTER, "c", "connect_timeout {}"),
        resource(&CLUSTER, "c", "load_assignment {}"),
        resource(&CLUSTER, "c", aggregate),
        resource(&ENDPOINT, "c", "policy { overprovisioning_factor {} }"),
    ]
}

#[test]
fn a_grpc_listener_needs_no_fields_of_envoy_in_any_group() {
    let limit = r#"http_filters { name: "l" is_optional: true typed_config { [@ext.filters.http.local_ratelimit.v3.LocalRateLimit] {} } }"#;
    let mixed = checks().with_external(LISTENER, ["static"]);
    for fields in ["", "access_log {}", limit] {
        for listener in [
            client("shop", fields),
            bound(
                "grpc/server?xds.resource.listening_address=127.0.0.1:80",
                fields,
            ),
            bound("xds.istio.io/grpc/lds/inbound/127.0.0.1:80", fields),
        ] {
            let report = mixed.check(&snapshot([listener]));
            assert!(report.is_clean(), "{report}");
        }
        assert!(mixed.check(&snapshot([bound("proxy", fields)])).is_denied());
    }
}

#[test]
fn an_api_listener_clashes_with_no_address() {
    let listeners = snapshot([
        client("a", ""),
        client("b", ""),
        proxy(),
        bound("second", ""),
    ]);
    assert_eq!(
        Checks::strict()
            .check(&listeners)
            .count(FindingKind::AddressClash),
        1
    );
}

#[test]
fn an_unchanged_resource_gets_the_rules_of_the_current_listeners() {
    for resource in only_valid_for_grpc() {
        let grpc_only = snapshot([client("shop", ""), resource.clone()]);
        let mixed = snapshot([client("shop", ""), proxy(), resource.clone()]);
        let replaced = snapshot([bound("shop", r#"stat_prefix: "h""#), resource.clone()]);
        let without_listeners = snapshot([resource]);
        let checks = Arc::new(checks());
        let mut checker = Checker::new(Arc::clone(&checks));
        let mut expect = |next: &Snapshot, is_denied| {
            let report = checker.check(next);
            assert_eq!(report.is_denied(), is_denied, "{report}");
            assert_eq!(report, checks.check(next));
        };
        for for_envoy in [mixed, replaced, without_listeners] {
            expect(&grpc_only, false);
            expect(&for_envoy, true);
        }
    }
}

#[test]
fn a_listener_from_elsewhere_keeps_the_rules_of_envoy() {
    let group = snapshot([client("shop", ""), unnamed_hosts("")]);
    for checks in [
        checks().with_external(LISTENER, ["static"]),
        checks().with_external_type(LISTENER),
        checks().with_further_listeners(),
    ] {
        assert!(checks.check(&group).is_denied());
    }
}

#[test]
fn a_grpc_only_group_keeps_its_other_errors() {
    for resource in [
        client("other", "http_filters {}"),
        unnamed_hosts("virtual_hosts {}"),
        regex_route("("),
        routes(&route("")),
        routes(&route(
            r#"weighted_clusters { clusters { name: "web" weight {} } }"#,
        )),
        secured(r#"validation_context { match_subject_alt_names { exact: "a" } }"#),
        resource(&CLUSTER, "c", "type: EDS"),
        resource(&ENDPOINT, "c", "endpoints { lb_endpoints {} }"),
        resource(
            &SECRET,
            "s",
            r#"validation_context { trusted_ca { inline_string: "a" } }"#,
        ),
    ] {
        let report = checks().check(&snapshot([client("shop", ""), resource.clone()]));
        assert!(report.is_denied(), "{resource:?}");
    }
}

#[test]
fn an_unread_mirror_does_not_hide_a_route_to_the_same_missing_cluster() {
    let check = |rules: &str| checks().check(&snapshot([client("shop", ""), routes(rules)]));
    assert_eq!(check(&route(MIRROR)).count(FindingKind::Missing), 0);
    let report = check(&(route(MIRROR) + &route(r#"cluster: "absent""#)));
    assert!(report.is_denied());
    assert_eq!(
        report.findings()[0].path(),
        "virtual_hosts[0].routes[1].route.cluster"
    );
}

fn client_with(fields: &str) -> Resource {
    let api = format!("api_listener {{ api_listener {} }}", manager(""));
    resource(&LISTENER, "shop", &format!("{fields} {api}"))
}

/// Over LDS, Envoy 1.40 rejects all listeners because of an API listener with one of these fields.
const REJECTED_IN_API_LISTENER: [&str; 5] = [
    r#"address { socket_address { address: "0.0.0.0" } }"#,
    "max_connections_to_accept_per_socket_event {}",
    "filter_chains { filters {} }",
    "listener_filters_timeout { seconds: -1 }",
    "listener_filters_timeout { seconds: 315576000000 }",
];

#[test]
fn an_unchanged_api_listener_must_follow_the_schema_while_envoy_receives_it() {
    for fields in REJECTED_IN_API_LISTENER {
        let client = client_with(fields);
        let grpc_only = snapshot([client.clone()]);
        let mixed = snapshot([client, proxy()]);
        let shared_checks = Arc::new(checks());
        let mut checker = Checker::new(Arc::clone(&shared_checks));
        for _ in 0..2 {
            let report = checker.check(&grpc_only);
            assert!(report.is_clean(), "{fields}: {report}");
            let report = checker.check(&mixed);
            assert!(report.is_denied(), "{fields}");
            assert_eq!(report.total(), 1, "{report}");
            assert_eq!(report.findings()[0].name().as_str(), "shop");
            assert_eq!(report, shared_checks.check(&mixed));
        }
        assert!(
            checks()
                .with_further_listeners()
                .check(&grpc_only)
                .is_denied()
        );
    }
}

/// Envoy 1.40 ACKs each of these over LDS.
#[test]
fn an_api_listener_beside_envoy_needs_only_a_valid_schema_outside_of_any() {
    let invalid_manager = format!(
        r#"filter_chains {{ filters {{ name: "h" typed_config {} }} }}"#,
        manager("request_timeout { seconds: -1 }")
    );
    for fields in [
        "",
        ADDRESS,
        r#"address { socket_address { address: "localhost" port_value: 1 } }"#,
        r#"address { socket_address { address: "127.0.0.1" port_value: 1 ipv4_compat: true } }"#,
        r#"filter_chains { filters { name: "without-config" } }"#,
        "filter_chains {} filter_chains {}",
        &invalid_manager,
    ] {
        let report = checks().check(&snapshot([client_with(fields), proxy()]));
        assert!(report.is_clean(), "{fields}: {report}");
    }
}

#[test]
fn an_api_listener_beside_envoy_keeps_the_rules_of_grpc() {
    let report = checks().check(&snapshot([client("shop", "http_filters {}"), proxy()]));
    assert!(report.is_denied());
}
