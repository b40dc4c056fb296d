use portolan_files::Reader;
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::cluster::v3::cluster::{ClusterDiscoveryType, DiscoveryType};
use portolan_types::envoy::config::route::v3::{FilterConfig, RouteConfiguration};
use prost::Message as _;

use crate::{errors, read};

fn cluster(fields: &str) -> Cluster {
    let text = format!(
        "'@type': type.googleapis.com/envoy.config.cluster.v3.Cluster\nname: web\n{fields}"
    );
    Cluster::decode(read(&text).resources()[0].1.body()).unwrap()
}

fn error(fields: &str) -> String {
    let text = format!(
        "'@type': type.googleapis.com/envoy.config.cluster.v3.Cluster\nname: web\n{fields}"
    );
    errors(&Reader::new(), text.as_bytes()).concat()
}

#[test]
fn enum_names_are_read_in_any_case() {
    for text in ["STRICT_DNS", "strict_dns", "Strict_Dns", "1", "\"1\""] {
        let kind = ClusterDiscoveryType::Type(DiscoveryType::StrictDns as i32);
        assert_eq!(
            cluster(&format!("type: {text}")).cluster_discovery_type,
            Some(kind),
            "{text}"
        );
    }
    let error = error("type: NOPE");
    assert!(
        error.starts_with(
            "f:3:7: type: unrecognized enum value \"NOPE\"; use one of STATIC, STRICT_DNS"
        ),
        "{error}"
    );
}

#[test]
fn an_empty_any_is_read() {
    let text = "
'@type': type.googleapis.com/envoy.config.route.v3.RouteConfiguration
name: r
typed_per_filter_config:
  a: { '@type': type.googleapis.com/envoy.config.route.v3.FilterConfig, config: {} }
";
    let table = RouteConfiguration::decode(read(text).resources()[0].1.body()).unwrap();
    let config: FilterConfig = table.typed_per_filter_config["a"].unpack().unwrap();
    assert_eq!(config.config, Some(portolan_types::Any::default()));
}

#[test]
fn numbers_without_quotes_are_strings_only_if_envoy_reads_them_so() {
    assert_eq!(cluster("alt_stat_name: 1.10").alt_stat_name, "1.10");
    assert_eq!(cluster("alt_stat_name: 7e999").alt_stat_name, "7e999");
    assert_eq!(
        cluster("alt_stat_name: 2020-01-01").alt_stat_name,
        "2020-01-01"
    );
    assert_eq!(
        error("alt_stat_name: 7"),
        "f:3:16: alt_stat_name: must be a string, and is a number; put it in quotes"
    );
    assert_eq!(
        error("alt_stat_name: on"),
        "f:3:16: alt_stat_name: must be a string, and is a boolean; put it in quotes"
    );
}

#[test]
fn values_of_a_wrong_kind_are_errors() {
    for (fields, expected) in [
        (
            "connect_timeout: 1",
            "f:3:18: connect_timeout: must be a duration in seconds, such as 0.5s, and is 1",
        ),
        ("connect_timeout: 1 minute", "f:3:18: "),
        (
            "respect_dns_ttl: 'x'",
            "f:3:18: respect_dns_ttl: must be true or false, and is \"x\"",
        ),
        ("max_requests_per_connection: -1", "f:3:30: "),
        (
            "health_checks: 1s",
            "f:3:16: health_checks: must be an object, and is a string",
        ),
        (
            "load_assignment: [x]",
            "f:3:18: load_assignment: must be an object, and is a list",
        ),
        (
            "nmae: x",
            "f:3:1: envoy.config.cluster.v3.Cluster has no field \"nmae\"",
        ),
        (
            "connectTimeout: 1s\nconnect_timeout: 2s",
            "f:4:1: connect_timeout is set twice",
        ),
        (
            "type: EDS\ncluster_type: { name: x }",
            "f:4:1: cluster_type and type exclude each other",
        ),
        (
            "transport_socket: { typed_config: { a: b } }",
            "f:3:35: typed_config: must be an object with `@type`",
        ),
    ] {
        let error = error(fields);
        assert!(error.starts_with(expected), "{fields}: {error}");
    }
}

#[test]
fn durations_and_wrappers_can_be_written_as_messages() {
    let short = cluster("connect_timeout: 5s\nmax_requests_per_connection: 3");
    let long =
        cluster("connect_timeout: { seconds: 5 }\nmax_requests_per_connection: { value: 3 }");
    assert_eq!(short, long);
}

#[test]
fn null_fields_are_not_set() {
    assert_eq!(
        cluster("connect_timeout: null\nhealth_checks: ~"),
        cluster("")
    );
}

#[test]
fn equal_content_has_equal_bytes() {
    let metadata = |keys: [&str; 3]| {
        let entries = keys
            .map(|key| format!("{key}: {{ b: 1, a: 2 }}"))
            .join(", ");
        let text = format!(
            "'@type': type.googleapis.com/envoy.config.cluster.v3.Cluster\nname: web\nmetadata: {{ filter_metadata: {{ {entries} }} }}"
        );
        read(&text).resources()[0].1.body()
    };
    let first = metadata(["x", "y", "z"]);
    assert_eq!(first, metadata(["z", "x", "y"]));
    let typed = Cluster::decode(first.clone()).unwrap();
    assert_eq!(typed.encode_to_vec(), first);
}

#[test]
fn a_message_of_an_unknown_type_is_kept_with_a_warning() {
    let text = "
'@type': type.googleapis.com/envoy.config.cluster.v3.Cluster
name: web
typed_extension_protocol_options:
  acme: { '@type': type.googleapis.com/acme.Options, level: 3 }
";
    let content = read(text);
    let warning =
        "f:5:9: unknown type \"acme.Options\", which is not checked; --descriptors can add it";
    assert_eq!(content.warnings()[0].to_string(), warning);
    let cluster = Cluster::decode(content.resources()[0].1.body()).unwrap();
    let kept = &cluster.typed_extension_protocol_options["acme"];
    assert_eq!(kept.type_url, "type.googleapis.com/xds.type.v3.TypedStruct");

    let reader = Reader::new().with_descriptors(&acme()).unwrap();
    let content = reader.read("f", text.as_bytes()).unwrap();
    assert_eq!(content.warnings(), []);
    let cluster = Cluster::decode(content.resources()[0].1.body()).unwrap();
    let read = &cluster.typed_extension_protocol_options["acme"];
    assert_eq!(
        (read.type_url.as_str(), &read.value[..]),
        ("type.googleapis.com/acme.Options", &b"\x08\x03"[..])
    );
    assert!(Reader::new().with_descriptors(b"\xff").is_err());
}

/// A descriptor set with `message Options { int32 level = 1; }`.
fn acme() -> Vec<u8> {
    use portolan_types::prost_types::field_descriptor_proto::{Label, Type};
    use portolan_types::prost_types::{
        DescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet,
    };

    let level = FieldDescriptorProto {
        name: Some("level".to_owned()),
        number: Some(1),
        label: Some(Label::Optional as i32),
        r#type: Some(Type::Int32 as i32),
        ..FieldDescriptorProto::default()
    };
    let options = DescriptorProto {
        name: Some("Options".to_owned()),
        field: vec![level],
        ..DescriptorProto::default()
    };
    let file = FileDescriptorProto {
        name: Some("acme.proto".to_owned()),
        package: Some("acme".to_owned()),
        message_type: vec![options],
        syntax: Some("proto3".to_owned()),
        ..FileDescriptorProto::default()
    };
    FileDescriptorSet { file: vec![file] }.encode_to_vec()
}

#[test]
fn a_field_at_the_wrong_level_gets_its_place() {
    let reader = Reader::new().with_default_type("VirtualHost").unwrap();
    for (route, hint) in [
        (
            "route: {cluster: a}, timeout: 5s",
            r#"it belongs in "route""#,
        ),
        ("route: null, cluster: a", r#"it belongs in "route""#),
        (
            "redirect: {}, prefixRewrite: /",
            r#"it belongs in "redirect""#,
        ),
        (
            "route: {retry_policy: {}}, num_retries: 1",
            r#"it belongs in "route.retry_policy""#,
        ),
        (
            "route: {typed_per_filter_config: {}}",
            r#"it belongs further out, beside "route""#,
        ),
        (
            "match: {timeout: 5s}",
            r#"it belongs in "route", not in "match""#,
        ),
        ("brand_new: 1", "--descriptors can add it"),
    ] {
        let text = format!("name: shop\nroutes: [{{{route}}}]");
        let errors = errors(&reader, text.as_bytes());
        assert!(errors[0].ends_with(hint), "{errors:?}");
    }
}
