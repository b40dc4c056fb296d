//! A test for each rule in the rustdoc of `FieldsExt`.

use std::time::Duration;

use portolan_files::{FieldsExt, json, typed_config};
use portolan_resources::build;
use portolan_resources::build::all_setters::*;
use portolan_types::Any;
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::cluster::v3::cluster::{ClusterDiscoveryType, LbPolicy};
use portolan_types::envoy::config::core::v3::Metadata;
use portolan_types::envoy::config::listener::v3::Filter;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_types::envoy::extensions::filters::network::tcp_proxy::v3::TcpProxy;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::common_tls_context::ValidationContextType;
use prost::Message as _;

use super::{EXTENSIONS, assert_error, cluster, config_of, own_any};

fn metadata(fields: &str) -> Metadata {
    let yaml = format!("filter_metadata: {{ lb: {fields} }}");
    Metadata::default().with_yaml(&yaml).unwrap()
}

fn manager_filter() -> Filter {
    build::network_filter("http", &build::http_connection_manager("routes"))
}

#[test]
fn a_single_value_replaces_the_present_one_also_with_zero() {
    let mut before = cluster().with_least_request();
    before.ignore_health_on_host_removal = true;
    before.alt_stat_name = "old".to_owned();
    before.per_connection_buffer_limit_bytes = Some(7);
    before.connect_timeout = Some(build::duration(Duration::from_millis(1_500)));
    let after = before.with_fields(json!({
        "lb_policy": "ROUND_ROBIN",
        "ignore_health_on_host_removal": false,
        "alt_stat_name": "",
        "perConnectionBufferLimitBytes": 0,
        "connect_timeout": "2s",
    }));
    let expected = Cluster {
        lb_policy: LbPolicy::RoundRobin.into(),
        per_connection_buffer_limit_bytes: Some(0),
        connect_timeout: Some(build::duration(Duration::from_secs(2))),
        ..cluster()
    };
    assert_eq!(after.unwrap(), expected);
}

#[test]
fn numbers_of_each_size_keep_their_values() {
    let after = cluster().with_fields(json!({
        "common_lb_config": { "healthy_panic_threshold": { "value": 12.5 } },
        "per_connection_buffer_limit_bytes": u32::MAX,
        "ring_hash_lb_config": { "minimum_ring_size": 3, "maximum_ring_size": u64::MAX },
    }));
    let expected = cluster().with_yaml(
        "
        common_lb_config: { healthy_panic_threshold: { value: 12.5 } }
        per_connection_buffer_limit_bytes: 4294967295
        ring_hash_lb_config: { minimum_ring_size: 3, maximum_ring_size: 18446744073709551615 }
        ",
    );
    assert_eq!(after, expected);
    assert_eq!(
        after.unwrap().per_connection_buffer_limit_bytes,
        Some(u32::MAX)
    );
    let zero =
        |value| json!({ "common_lb_config": { "healthy_panic_threshold": { "value": value } } });
    assert_eq!(
        cluster().with_fields(zero(-0.0)),
        cluster().with_fields(zero(0.0))
    );
}

#[test]
fn a_message_merges_field_by_field() {
    let after = cluster().with_yaml("eds_cluster_config: { service_name: main }");
    let config = after.unwrap().eds_cluster_config.unwrap();
    assert_eq!(config.service_name, "main");
    assert_eq!(config.eds_config, Some(build::ads()));
}

#[test]
fn another_member_of_a_oneof_replaces_a_scalar_or_an_empty_message() {
    let after = cluster().with_yaml("cluster_type: { name: own }").unwrap();
    let Some(ClusterDiscoveryType::ClusterType(custom)) = after.cluster_discovery_type else {
        panic!("{after:?}");
    };
    assert_eq!(custom.name, "own");

    // The bytes of an `Any` would show a member that stayed.
    let split = "typed_config: { weighted_clusters: { clusters: [{ name: a, weight: 1 }] } }";
    let after = build::tcp_proxy("db", "db").with_yaml(split);
    assert_eq!(after.unwrap(), build::weighted_tcp_proxy("db", [("a", 1)]));

    let after = build::ads().with_yaml("path_config_source: { path: a.yaml }");
    assert_eq!(after.unwrap(), build::file_source("a.yaml"));
}

#[test]
fn another_member_of_a_oneof_replaces_content_only_if_the_patch_clears_it() {
    let tls = || build::upstream_tls("db.example", "ca");
    assert_error(
        tls().with_yaml("common_tls_context: { validation_context: { max_verify_depth: 3 } }"),
        &[
            "at common_tls_context.validation_context (line 1, column 23)",
            "excludes validation_context_sds_secret_config",
            "set the excluded field to null",
        ],
    );
    let after = tls().with_yaml(
        "common_tls_context:
           validation_context: { max_verify_depth: 3 }
           validation_context_sds_secret_config: null",
    );
    let context = after.unwrap().common_tls_context.unwrap();
    let Some(ValidationContextType::ValidationContext(own)) = context.validation_context_type
    else {
        panic!("{context:?}");
    };
    assert_eq!(own.max_verify_depth, Some(3));
}

#[test]
fn a_map_merges_by_key() {
    let limit = |requests| build::local_rate_limit(requests, Duration::from_secs(1));
    let route = |requests| {
        build::prefix_route("/", "web")
            .with_filter_config("limit", &limit(requests))
            .without_filter("rbac")
    };
    let after = route(1).with_fields(json!({ "typed_per_filter_config": {
        "limit": { "token_bucket": { "max_tokens": 5, "tokens_per_fill": 5 } },
        "cors": { "@type": "type.googleapis.com/envoy.config.route.v3.FilterConfig", "disabled": true },
    }}));
    assert_eq!(after.unwrap(), route(5).without_filter("cors"));
}

#[test]
fn a_struct_merges_by_key_at_each_level() {
    let before =
        metadata("{ kept: 1, changed: a, removed: b, inner: { kept: [1, null], new: 0 } }");
    let after = before
        .with_yaml("filter_metadata: { lb: { changed: {}, removed: null, inner: { new: 2 } } }");
    assert_eq!(
        after.unwrap(),
        metadata("{ kept: 1, changed: {}, inner: { kept: [1, null], new: 2 } }")
    );
}

#[test]
fn a_list_or_an_object_in_a_struct_is_not_replaced() {
    let before = || metadata("{ list: [1], object: { a: 1 } }");
    assert_error(
        before().with_yaml("filter_metadata: { lb: { list: [2] } }"),
        &[r#"at filter_metadata["lb"]["list"]"#, "already has entries"],
    );
    assert_error(
        before().with_yaml("filter_metadata: { lb: { object: 2 } }"),
        &[r#"at filter_metadata["lb"]["object"]"#, "would be lost"],
    );
}

#[test]
fn an_any_without_another_type_merges_into_the_packed_message() {
    let proxy = || build::tcp_proxy("db", "db");
    let expected = TcpProxy {
        idle_timeout: Some(build::duration(Duration::from_mins(1))),
        ..config_of(proxy()).unpack().unwrap()
    };
    let same_type = format!("'@type': {EXTENSIONS}.filters.network.tcp_proxy.v3.TcpProxy,");
    for type_entry in ["", &same_type] {
        let after = proxy().with_yaml(&format!(
            "typed_config: {{ {type_entry} idle_timeout: 60s }}"
        ));
        assert_eq!(config_of(after.unwrap()), Any::pack(&expected));
    }
}

#[test]
fn an_any_with_another_type_replaces_the_packed_message() {
    let after = manager_filter().with_yaml(&format!(
        "typed_config: {{ '@type': {EXTENSIONS}.filters.network.tcp_proxy.v3.TcpProxy, stat_prefix: a, cluster: b }}"
    ));
    assert_eq!(
        config_of(after.unwrap()),
        config_of(build::tcp_proxy("a", "b"))
    );
}

#[test]
fn an_any_with_a_well_known_type_has_its_message_under_value() {
    let with_value = |value| {
        typed_config(&format!(
            "{{ '@type': type.googleapis.com/google.protobuf.Struct, value: {value} }}"
        ))
    };
    let after = with_value("{ a: 1 }").unwrap().with_yaml("value: { b: 2 }");
    assert_eq!(after, with_value("{ a: 1, b: 2 }"));
    assert_error(
        after.unwrap().with_yaml("c: 3"),
        &["has only the key \"value\""],
    );
}

#[test]
fn a_list_is_set_where_the_message_has_none() {
    let check = "{ timeout: 1s, interval: 5s, no_traffic_interval: 5s, unhealthy_threshold: 3, healthy_threshold: 2, tcp_health_check: {} }";
    let after = cluster().with_yaml(&format!(
        "health_checks: [{check}]\nignore_health_on_host_removal: true"
    ));
    assert_eq!(
        after.unwrap(),
        cluster().with_health_check(build::tcp_health_check())
    );
}

#[test]
fn a_list_with_entries_is_an_error_that_names_the_remedy() {
    let manager = || build::http_connection_manager("routes");
    for list in ["[{ name: a }]", "[]", "{ name: a }"] {
        assert_error(
            manager().with_yaml(&format!("http_filters: {list}")),
            &[
                "at http_filters (line 1, column 1)",
                "`with_filter`",
                "`null` in an earlier patch",
            ],
        );
    }
    let cleared = manager().with_yaml("http_filters: null").unwrap();
    let after = cleared.with_yaml("http_filters: [{ name: a }]").unwrap();
    assert_eq!(after.http_filters.len(), 1);
    assert_eq!(after.http_filters[0].name, "a");
}

#[test]
fn null_clears_a_field_or_removes_a_key() {
    let before = cluster().with_http2().with_least_request();
    let absent: Option<u32> = None;
    let after = before.with_fields(json!({
        "lb_policy": absent,
        "eds_cluster_config": null,
        "cluster_type": null,
        "typed_extension_protocol_options": {
            "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": null,
            "absent": null,
        },
    }));
    let expected = Cluster {
        eds_cluster_config: None,
        ..cluster()
    };
    assert_eq!(after.unwrap(), expected);
}

#[test]
fn an_empty_value_in_yaml_is_an_error() {
    for (yaml, path) in [
        (
            "eds_cluster_config:\nconnect_timeout: 1s",
            "eds_cluster_config",
        ),
        ("eds_cluster_config: ~", "eds_cluster_config"),
        ("health_checks: [{ timeout }]", "health_checks[0].timeout"),
        (
            "metadata: { filter_metadata: { a: } }",
            r#"metadata.filter_metadata["a"]"#,
        ),
        (
            "metadata: { filter_metadata: { a: { b: [~] } } }",
            r#"metadata.filter_metadata["a"]["b"]"#,
        ),
    ] {
        assert_error(
            cluster().with_yaml(yaml),
            &[&format!("at {path} (line 1,"), "`null` to clear it"],
        );
    }
}

#[test]
fn the_newest_fields_of_envoy_1_40_reach_the_rust_type() {
    let patch = json!({ "record_route_resolution_stats": true });
    let manager = HttpConnectionManager::default().with_fields(patch);
    assert!(manager.unwrap().record_route_resolution_stats);
}

#[test]
fn a_type_from_an_older_api_does_not_lose_a_field_silently() {
    #[derive(Clone, PartialEq, prost::Message)]
    struct OldCluster {
        #[prost(string, tag = "1")]
        name: String,
    }
    impl prost::Name for OldCluster {
        const NAME: &'static str = "Cluster";
        const PACKAGE: &'static str = "envoy.config.cluster.v3";
    }
    let named = OldCluster::default().with_yaml("name: a").unwrap();
    assert_eq!(named.name, "a");
    for yaml in ["connect_timeout: 1s", "{ name: b, connect_timeout: 1s }"] {
        assert_error(named.clone().with_yaml(yaml), &["lacks a field"]);
    }
}

#[test]
fn an_any_of_an_unknown_type_keeps_its_bytes() {
    let mut before = cluster().with_http2();
    before
        .typed_extension_protocol_options
        .insert("own".to_owned(), own_any());
    let after = before.clone().with_yaml(
        "name: other
typed_extension_protocol_options:
  own: {}
  envoy.extensions.upstreams.http.v3.HttpProtocolOptions: null",
    );
    let options = after.unwrap().typed_extension_protocol_options;
    assert_eq!(options, [("own".to_owned(), own_any())].into());
    assert_error(
        before.with_yaml("typed_extension_protocol_options: { own: { a: 1 } }"),
        &[
            r#"at typed_extension_protocol_options["own"]"#,
            r#"unknown type "shop.Own""#,
        ],
    );
}

#[test]
fn the_other_fields_of_a_packed_message_keep_their_bytes_and_their_order() {
    // The unknown field 1000, the cluster, and then the prefix.
    let foreign = b"\xc0\x3e\x01\x12\x01c\x0a\x01p";
    let mut before = config_of(build::tcp_proxy("", ""));
    before.value = foreign.to_vec().into();
    let after = before.clone().with_yaml("idle_timeout: 0s").unwrap();
    assert_eq!(after.value, [b"\x42\x00", &foreign[..]].concat());

    before.value = b"\x0a\x05p".to_vec().into();
    assert_error(
        before.with_yaml("idle_timeout: 0s"),
        &["not a valid", "TcpProxy"],
    );
}

#[test]
fn a_patch_has_the_bytes_of_the_setters_around_a_oneof() {
    // `weighted_clusters` has a higher number than `idle_timeout`, and its oneof has a lower one.
    let mut expected: TcpProxy = config_of(build::weighted_tcp_proxy("db", [("a", 1)]))
        .unpack()
        .unwrap();
    expected.idle_timeout = Some(build::duration(Duration::from_secs(1)));
    let split = "weighted_clusters: { clusters: [{ name: a, weight: 1 }] }";
    let idle = "idle_timeout: 1s";
    let both = format!("{idle}\n{split}");
    for patches in [[split, idle], [idle, split], [&both, ""]] {
        let mut config = config_of(build::tcp_proxy("db", "db"));
        for patch in patches {
            config = config.with_yaml(patch).unwrap();
        }
        assert_eq!(config.value, expected.encode_to_vec(), "{patches:?}");
    }
}

#[test]
fn a_string_in_json_is_never_read_as_yaml() {
    for text in [
        "null",
        "",
        "a\nlb_policy: MAGLEV",
        "{ a: b }",
        "0x10",
        "on",
        "%A% \\ #",
    ] {
        let after = cluster().with_fields(json!({ "alt_stat_name": text }));
        let expected = Cluster {
            alt_stat_name: text.to_owned(),
            ..cluster()
        };
        assert_eq!(after.unwrap(), expected);
    }
}

#[test]
fn a_patch_leaves_the_hosts_of_a_route_configuration_in_place() {
    let routes = build::route_configuration("routes", [build::virtual_host("all", ["*"], [])]);
    let hosts = routes.virtual_hosts.as_ptr();
    let after = routes.with_yaml("name: other").unwrap();
    assert_eq!(after.name, "other");
    assert_eq!(after.virtual_hosts.as_ptr(), hosts);
}

#[test]
fn the_rules_for_lists_hold_for_a_long_list() {
    let full = || build::static_cluster("db", [([127, 0, 0, 1], 80).into()]);
    let endpoints = |yaml| {
        let assignment = full().with_yaml(yaml).unwrap().load_assignment;
        assignment.map(|assignment| assignment.endpoints)
    };
    let all = full().load_assignment.unwrap().endpoints;
    assert_eq!(endpoints("load_assignment: { cluster_name: a }"), Some(all));
    assert_eq!(
        endpoints("load_assignment: { endpoints: null }"),
        Some(Vec::new())
    );
    assert_eq!(endpoints("load_assignment: null"), None);
    assert_error(
        full().with_yaml("load_assignment: { endpoints: [{}] }"),
        &["already has entries"],
    );
}

#[test]
fn yaml_has_the_forms_of_a_file() {
    let expected = cluster()
        .with_fields(json!({ "connect_timeout": "2s", "ignore_health_on_host_removal": true }));
    for yaml in [
        "\n    connect_timeout: 2s\n    ignore_health_on_host_removal: on\n",
        "\u{feff}---\r\nconnectTimeout: '2s' # short\r\nignore_health_on_host_removal: true\r\n---\r\n",
        r#"{"connect_timeout": "2s", "ignore_health_on_host_removal": true}"#,
        "!ignore base: &base { connect_timeout: 2s }\n<<: *base\nignore_health_on_host_removal: yes",
        "'@type': type.googleapis.com/envoy.config.cluster.v3.Cluster\nconnect_timeout: 2s\nignore_health_on_host_removal: y",
    ] {
        assert_eq!(cluster().with_yaml(yaml), expected, "{yaml}");
    }
}
