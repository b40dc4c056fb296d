//! Filter chains, mirrors and addresses.

use portolan_core::well_known::FILTER_CHAIN;

use super::*;

fn action(name: &str) -> String {
    let value =
        format!(r#"[type.googleapis.com/google.protobuf.StringValue] {{ value: "{name}" }}"#);
    format!(r#"action {{ name: "action" typed_config {{ {value} }} }}"#)
}

#[test]
fn a_listener_with_fcds_refers_to_the_chains_that_its_matcher_names_and_it_does_not_contain() {
    let entry = |name| format!(r#"map {{ key: "{name}" value {{ {} }} }}"#, action(name));
    let listener = format!(
        r#"filter_chains {{ name: "inline" }}
           filter_chain_matcher {{ matcher_tree {{ exact_match_map {{ {} {} }} }} on_no_match {{ {} }} }}"#,
        entry("inline"),
        entry("shop"),
        action("rest"),
    );
    assert_eq!(facts(&LISTENER, &listener).references(), []);
    let discovering = listener + " fcds_config { config_source { ads {} } }";
    let facts = facts(&LISTENER, &discovering);
    let names: Vec<_> = facts
        .references_to(&FILTER_CHAIN)
        .map(|name| name.as_str())
        .collect();
    assert_eq!(names, ["shop", "rest"]);
    let path = "filter_chain_matcher.on_no_match.action.typed_config";
    assert_eq!(facts.references()[1].path(), path);
}

#[test]
fn a_filter_chain_refers_to_its_clusters() {
    let proxy = "type.googleapis.com/envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy";
    let chain = format!(r#"filters {{ typed_config {{ [{proxy}] {{ cluster: "db" }} }} }}"#);
    let expected = hard(CLUSTER, "db", "filters[0].tcp_proxy.cluster");
    assert_eq!(facts(&FILTER_CHAIN, &chain).references(), [expected]);
}

#[test]
fn a_cluster_is_a_mirror_unless_a_route_uses_it_or_envoy_validates_it() {
    let routes = r#"virtual_hosts {
        routes { route { cluster: "a" request_mirror_policies { cluster: "m" } request_mirror_policies { cluster: "b" } } }
        routes { route { cluster: "b" } }
    }"#;
    let mirrors = |text: &str| -> Vec<String> {
        let facts = facts(&ROUTE, text);
        let mirrors = facts.references().iter().filter(|r| r.is_mirror());
        mirrors.map(|r| r.name().to_string()).collect()
    };
    assert_eq!(mirrors(routes), ["m"]);
    assert!(mirrors(&format!("{routes} validate_clusters {{ value: true }}")).is_empty());
}

#[test]
fn listeners_have_ports_and_pipes_and_endpoints_have_whole_addresses() {
    let socket = |port| {
        format!(r#"address {{ socket_address {{ address: "10.0.0.1" port_value: {port} }} }}"#)
    };
    let addresses =
        |url: &TypeUrl, text: String| EnvoyReferences.addresses(url, &body(url, &text)).unwrap();
    let pipe = r#"address { pipe { path: "/run/a" } }"#;
    let listener = format!(
        "{} additional_addresses {{ {} }} additional_addresses {{ {pipe} }}",
        socket(80),
        socket(0)
    );
    assert_eq!(addresses(&LISTENER, listener), [":80", "/run/a"]);
    let locality = |port| {
        format!(
            "endpoints {{ lb_endpoints {{ endpoint {{ {} }} }} }} ",
            socket(port)
        )
    };
    assert_eq!(
        addresses(&ENDPOINT, locality(1) + &locality(2)),
        ["10.0.0.1:1", "10.0.0.1:2"]
    );
    assert_eq!(
        EnvoyReferences.addresses(&LISTENER, &Bytes::from_static(b"\xff")),
        None
    );
}

#[test]
fn a_bound_address_has_its_protocol_and_namespace() {
    let bound = |address: &str| {
        let listener = body(&LISTENER, &format!("address {{ {address} }}"));
        crate::references::addresses::bound_addresses(&listener).concat()
    };
    let socket = |fields: &str| bound(&format!("socket_address {{ {fields} }}"));
    assert_eq!(
        socket(r#"address: "0:0::1" port_value: 53 protocol: UDP"#),
        "udp [::1]:53"
    );
    assert_eq!(socket(r#"address: "a" named_port: "web""#), "tcp a:web");
    assert_eq!(
        socket(r#"address: "fe80::1%2" port_value: 80 network_namespace_filepath: "/n""#),
        "tcp [fe80::1%2]:80 in /n"
    );
    assert_eq!(socket(r#"address: "a""#), "");
    assert_eq!(bound(r#"pipe { path: "/run/a" }"#), "pipe /run/a");
    assert_eq!(
        bound(r#"envoy_internal_address { server_listener_name: "l" }"#),
        ""
    );
}
