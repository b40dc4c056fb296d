//! Values as Envoy reads them. `cargo xtask interop` compares many more with a real Envoy.

use std::time::Duration;

use portolan_files::{Content, Printer, Reader};
use portolan_resources::internal::inner_name;
use serde_json::{Value, json};

use crate::{errors, names, read};

const PREFIX: &str = "type.googleapis.com/envoy";
const HEAD: &str = "'@type': type.googleapis.com/envoy.config.cluster.v3.Cluster\nname: web\n";

fn first(content: &Content) -> Value {
    let resource = &content.resources()[0].1;
    Printer::new().json(resource.type_url().as_str(), &resource.body())
}

fn cluster(fields: &str) -> Value {
    first(&read(&format!("{HEAD}{fields}")))
}

fn warnings(text: &str) -> String {
    let content = read(text);
    let warnings = content.warnings().iter();
    warnings.map(|warning| format!("{warning}\n")).collect()
}

fn error(text: &str) -> String {
    errors(&Reader::new(), text.as_bytes()).concat()
}

fn in_struct(value: &str) -> String {
    format!("metadata: {{filter_metadata: {{a: {{k: {value}}}}}}}")
}

#[test]
fn only_booleans_and_small_integers_are_not_strings_in_yaml() {
    for (text, expected) in [
        ("1.10", json!("1.10")),
        ("1e3", json!("1e3")),
        ("9007199254740993", json!("9007199254740993")),
        ("0xFFFFFFFF", json!("4294967295")),
        ("0644", json!(420.0)),
        ("089", json!("089")),
        ("-0x10", json!(-16.0)),
        ("0o17", json!("0o17")),
        ("On", json!(true)),
        ("oN", json!("oN")),
        ("'on'", json!("on")),
        ("~", json!(null)),
        ("! 5", json!("5")),
        ("!!int '5'", json!(5.0)),
        ("{!ignore a: &b c, ~: *b}", json!({"null": "c"})),
    ] {
        let cluster = cluster(&in_struct(text));
        assert_eq!(
            cluster["metadata"]["filter_metadata"]["a"]["k"], expected,
            "{text}"
        );
    }
}

#[test]
fn the_name_of_the_file_decides_whether_a_decimal_is_a_number() {
    let text = format!(
        r#"{{"@type": "{PREFIX}.config.cluster.v3.Cluster", name: 'a', {},}}"#,
        in_struct("1.10")
    );
    for (file, expected) in [("f.json", json!(1.1)), ("f.YAML", json!("1.10"))] {
        let content = Reader::new().read(file, text.as_bytes()).unwrap();
        assert_eq!(
            first(&content)["metadata"]["filter_metadata"]["a"]["k"],
            expected
        );
        assert_eq!(content.warnings(), []);
    }
    for yaml in [HEAD, "resources: []"] {
        let error = Reader::new().read("f.json", yaml.as_bytes()).unwrap_err();
        assert!(error.to_string().ends_with("to .yaml"), "{error}");
    }
}

#[test]
fn a_single_value_is_a_list_and_lists_in_lists_are_flattened() {
    let expected = cluster("circuit_breakers: {thresholds: [{max_retries: 8}]}");
    for list in ["{max_retries: 010}", "[[], [[{max_retries: '8.0'}]]]"] {
        assert_eq!(
            cluster(&format!("circuit_breakers: {{thresholds: {list}}}")),
            expected
        );
    }
}

#[test]
fn all_encodings_and_line_ends_give_equal_resources() {
    let text = format!("{HEAD}alt_stat_name: |\n  é\n  1.10");
    let expected = first(&read(&text));
    assert_eq!(expected["alt_stat_name"], "é\n1.10");
    let marked = format!("\u{feff}{text}");
    for bytes in [
        marked.clone().into_bytes(),
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        text.replace('\n', "\r\n").into_bytes(),
        [b"# caf\xe9\n", text.as_bytes()].concat(),
    ] {
        assert_eq!(
            first(&Reader::new().read("f.yaml", &bytes).unwrap()),
            expected
        );
    }
}

#[test]
fn malformed_quotes_are_read_as_envoy_reads_them() {
    for text in [r#""it\'s a""#, "\"it's\na\"", "'it''s a'# comment"] {
        let cluster = cluster(&format!("alt_stat_name: {text}\n"));
        assert_eq!(cluster["alt_stat_name"], "it's a", "{text}");
    }
    let error = error("a:\n  b: \"open\n  c: 1\n  d: \"closed\"\n");
    assert!(error.starts_with("f:3:"), "{error}");
}

#[test]
fn empty_lines_before_a_closing_quote_are_clipped() {
    for (text, expected) in [
        ("'\n\n'", ""),
        ("'a\n\n\n\n  '", "a\n"),
        (r#""a\n\n""#, "a\n\n"),
    ] {
        let cluster = cluster(&in_struct(text));
        let value = &cluster["metadata"]["filter_metadata"]["a"]["k"];
        assert_eq!(value, expected, "{text}");
    }
}

#[test]
fn merge_keys_are_expanded_in_messages_and_are_keys_in_structs() {
    let merged =
        cluster("!ignore x: &x {connect_timeout: 7s, alt_stat_name: a}\n<<: *x\nalt_stat_name: b");
    assert_eq!(merged, cluster("connect_timeout: 7s\nalt_stat_name: b"));
    let fields = in_struct("{<<: {a: b}}");
    let value = &cluster(&fields)["metadata"]["filter_metadata"]["a"]["k"];
    assert_eq!(*value, json!({"<<": {"a": "b"}}));
    assert!(warnings(&format!("{HEAD}{fields}")).starts_with("f:3:38: `<<` merges nothing"));
}

#[test]
fn a_value_of_the_wrong_shape_is_never_dropped() {
    let any = |fields| {
        let url = "type.googleapis.com/google.protobuf";
        format!("metadata: {{typed_filter_metadata: {{a: {{'@type': {url}.{fields}}}}}}}")
    };
    for (fields, expected) in [
        (
            "metadata: {filter_metadata: {a: [{k: v}]}}".to_owned(),
            "must be an object",
        ),
        (any("StringValue, valeu: a"), r#"not "valeu""#),
        (any("ListValue, value: a"), "must be a list"),
        (any("Empty, value: {a: b}"), r#"has no field "a""#),
    ] {
        let error = error(&format!("{HEAD}{fields}"));
        assert!(error.contains(expected), "{fields}: {error}");
    }
    assert!(error("static_resources: clusters").contains("must be an object"));
}

#[test]
fn a_mistaken_type_is_an_error_that_suggests_the_right_one() {
    for given in [
        "config.listener.v3.Listner",
        "config.listner.v3.Listener",
        "config.listener.v3.listener",
        "config.listener.v4.Listener",
        "api.v2.Listener",
    ] {
        let error = error(&format!("'@type': {PREFIX}.{given}\nname: a"));
        assert!(
            error.contains("\"envoy.config.listener.v3.Listener\""),
            "{error}"
        );
    }
    let socket =
        |name| format!("{HEAD}transport_socket: {{typed_config: {{'@type': {PREFIX}.{name}}}}}");
    assert!(error(&socket("extensions.transport_sockets.tls.v3.Other")).contains("unknown type"));
    let newer = "extensions.transport_sockets.pigeon.v3.Pigeon";
    assert!(warnings(&socket(newer)).contains("which is not checked"));
    assert!(error(&format!("'@type': {PREFIX}.{newer}")).contains("unknown type"));
}

#[test]
fn a_listener_without_a_name_has_its_address_as_the_name_in_its_body() {
    let text = "static_resources: {listeners: {address: {socket_address: {address: '::', port_value: 80}}}}";
    for text in [text.to_owned(), format!("\n\n{text}")] {
        let content = read(&text);
        assert_eq!(names(&content), ["Listener tcp_[::]:80"]);
        assert_eq!(
            inner_name(&content.resources()[0].1).unwrap(),
            "tcp_[::]:80"
        );
    }
}

#[test]
fn sections_of_a_bootstrap_get_a_warning_and_are_no_resources() {
    let text = "static_resources: {}\nbootstrap_extensions: [{name: a, typed_config: {}}]";
    assert_eq!(read(text).resources().len(), 0);
    assert!(warnings(text).starts_with("f:2:1: bootstrap_extensions is not served"));
    assert!(warnings("resources: []\n---\nresources: []").starts_with("f:3:1: all documents"));
}

#[test]
fn a_wrapper_sets_the_ttl() {
    let text = format!(
        "{{ttl: 30s, resource: {{'@type': {PREFIX}.service.runtime.v3.Runtime, name: a}}}}"
    );
    assert_eq!(
        read(&text).resources()[0].1.ttl(),
        Some(Duration::from_secs(30))
    );
    assert!(error(&text.replace("30s", "-1s")).contains("time to live"));
}

#[test]
fn only_a_file_without_a_value_is_blank() {
    for (text, is_blank) in [
        ("", true),
        ("# a\n---\n", true),
        ("resources: []", false),
        ("[]", false),
    ] {
        let content = read(text);
        assert_eq!(content.is_blank(), is_blank, "{text}");
        assert_eq!(content.warnings().len(), usize::from(is_blank));
    }
}

#[test]
fn a_path_leads_to_the_line_of_its_field() {
    let content = read(&format!(
        "{HEAD}transportSocket:
  typed_config:
    '@type': {PREFIX}.extensions.transport_sockets.tls.v3.UpstreamTlsContext
    sni: a
circuit_breakers:
  thresholds:
  - [{{}}, {{}}]
  - max_retries: 1
metadata:
  filter_metadata:
    a.b: {{}}"
    ));
    for (path, line) in [
        ("transport_socket.upstream_tls_context.sni", 6),
        ("transport_socket.name", 3),
        ("circuit_breakers.thresholds[2].max_retries", 10),
        (r#"metadata.filter_metadata["a.b"]"#, 13),
        ("connect_timeout", 1),
    ] {
        assert_eq!(content.locate(&[((1, 1), path)])[0].0, line, "{path}");
    }
}

#[test]
fn a_virtual_host_without_a_wrapper_is_not_on_demand() {
    let text = "{'@type': type.googleapis.com/envoy.config.route.v3.VirtualHost, name: routes/shop, domains: a}";
    let content = read(text);
    let (_, host) = &content.resources()[0];
    assert_eq!(
        (host.name().as_str(), host.on_demand()),
        ("routes/shop", false)
    );
}
