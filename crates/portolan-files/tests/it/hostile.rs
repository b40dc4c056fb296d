use portolan_files::Reader;
use portolan_types::envoy::config::cluster::v3::Cluster;
use prost::Message as _;
use serde_json::{Value, json};

use crate::errors;

const CLUSTER: &str = "'@type': type.googleapis.com/envoy.config.cluster.v3.Cluster";

/// Reads a hostile text. Returns the first error.
fn first(text: &[u8]) -> String {
    let errors = errors(&Reader::new(), text);
    assert!(errors.len() <= 50 && errors.iter().all(|error| error.len() < 2_000));
    errors[0].clone()
}

#[test]
fn malformed_text_is_an_error_with_its_place() {
    for (text, expected) in [
        ("{ \"resources\": [\n}", "f:1:16: mismatched bracket"),
        ("a: 1\na: 2", "f:2:1: duplicate key"),
        ("\"\\ud800\"", "f:1:"),
        ("a: *b", "f:1:4: "),
        ("{", "f:"),
        ("a: [b, , c]", "f:1:8: expected a value"),
        ("a:\n  - b\r  - c\n", "f:2:6: a carriage return"),
    ] {
        let error = first(text.as_bytes());
        assert!(error.starts_with(expected), "{text}: {error}");
    }
    assert_eq!(first(b"a: b\nc: \xff"), "f:2:4: must be UTF-8");
    assert!(first(b"\x00\x01\x02").starts_with("f"));
}

#[test]
fn deep_nesting_is_an_error() {
    for (open, close) in [("[", "]"), ("{a: ", "}"), ("- ", "")] {
        let text = format!("{}1{}", open.repeat(100_000), close.repeat(100_000));
        assert!(first(text.as_bytes()).starts_with("f:1:"));
    }
    let any = r#"{"@type": "type.googleapis.com/google.protobuf.Any", "value": "#;
    let text = format!("{}{{}}{}", any.repeat(100_000), "}".repeat(100_000));
    assert!(first(text.as_bytes()).starts_with("f:1:"));
}

#[test]
fn aliases_that_multiply_are_an_error() {
    let lists = ('a'..='i').zip('b'..='j').map(|(of, name)| {
        let of = vec![format!("*{of}"); 9].join(", ");
        format!("{name}: &{name} [{of}]\n")
    });
    let text: String = std::iter::once("a: &a [x, x, x, x, x, x, x, x, x]\n".to_owned())
        .chain(lists)
        .collect();
    let error = first(text.as_bytes());
    assert!(
        error.starts_with("f:6:") && error.contains("aliases exceed"),
        "{error}"
    );
    let text = format!("a: &a {}\nb: [{}]", "x".repeat(1 << 20), "*a, ".repeat(65));
    assert!(first(text.as_bytes()).starts_with("f:2:261: aliases exceed"));
    assert!(first(b"a: &a [*a]").starts_with("f:1:8: an alias cannot"));
}

/// A cluster whose metadata has an anchor, and a list with so many aliases of it.
fn with_aliases(anchor: &str, aliases: usize) -> String {
    let aliases = vec!["*a"; aliases].join(",");
    format!(
        "{CLUSTER}\nname: a\nmetadata: {{filter_metadata: {{x: {{a: &a {anchor}, b: [{aliases}]}}}}}}"
    )
}

#[test]
fn the_aliases_of_a_small_file_have_lower_limits() {
    let objects = vec!["{a: {b: {c: {d: 1}}}}"; 200].join(",");
    let many_values = with_aliases(&format!("[{objects}]"), 2_000);
    let long_text = with_aliases(&"x".repeat(10_000), 3_000);
    for text in [many_values, long_text] {
        let error = first(text.as_bytes());
        let expected = format!("for a file of {} bytes", text.len());
        assert!(
            error.contains("aliases exceed") && error.ends_with(&expected),
            "{error}"
        );
    }
}

#[test]
fn the_metadata_of_each_resource_has_a_limit_that_only_aliases_reach() {
    let anchor = format!("[{}]", vec!["1"; 999].join(","));
    let padded = |aliases| {
        format!(
            "{}\n#{}\n",
            with_aliases(&anchor, aliases),
            " ".repeat(9_000)
        )
    };
    let error = first(padded(250).as_bytes());
    assert!(
        error.contains("limit of 250000 values in the metadata"),
        "{error}"
    );

    let two = [padded(150), padded(150)].join("---\n");
    assert_eq!(crate::read(&two).resources().len(), 2);
    let written_out = with_aliases(&format!("[{}]", vec!["1"; 251_000].join(",")), 0);
    assert_eq!(crate::read(&written_out).resources().len(), 1);
}

#[test]
fn each_short_line_can_repeat_a_large_anchor() {
    let checks = vec!["{timeout: 1s, interval: 1s, tcp_health_check: {}}"; 100].join(",");
    let mut text = format!("- &a {{{CLUSTER}, name: first, health_checks: [{checks}]}}\n");
    for at in 0..200 {
        text += &format!("- {{<<: *a, name: c{at}}}\n");
    }
    assert_eq!(crate::read(&text).resources().len(), 201);
}

#[test]
fn metadata_has_the_bytes_that_prost_writes() {
    let value = r#"{z: [1, 1.5, -0, null, true, false, "", [], {}], "": {b: 0, a: x}, m: [[x]]}"#;
    let content = crate::read(&with_aliases(value, 2));
    let body = content.resources()[0].1.body();
    let cluster = Cluster::decode(body.clone()).unwrap();
    assert_eq!(cluster.encode_to_vec(), body);
    let json: Value = serde_json::from_str(&portolan_files::to_json(&cluster).unwrap()).unwrap();
    let expected = json!({
        "z": [1.0, "1.5", 0.0, null, true, false, "", [], {}],
        "": {"a": "x", "b": 0.0},
        "m": [["x"]],
    });
    assert_eq!(
        json["metadata"]["filter_metadata"]["x"]["b"],
        json!([expected, expected])
    );
}

#[test]
fn nesting_through_aliases_counts_for_the_limit() {
    let (open, close) = ("[".repeat(150), "]".repeat(150));
    let text = format!("a: &a {open}{close}\nb: {open}*a{close}");
    assert!(first(text.as_bytes()).starts_with("f:2:154: exceeds the limit of 200 nested"));
}

#[test]
fn errors_are_bounded_in_number_and_length() {
    let mut text = format!("{CLUSTER}\nname: a\ntype: {}\n", "x".repeat(100_000));
    for at in 0..1_000 {
        text += &format!("{}{at}: 1\n", "x".repeat(1_000));
    }
    assert!(first(text.as_bytes()).starts_with("f:3:7: type: unrecognized enum value"));
}

#[test]
fn a_large_file_is_an_error() {
    let text = vec![b' '; 64 * 1024 * 1024 + 1];
    assert_eq!(first(&text), "f: exceeds the limit of 67108864 bytes");
}

#[test]
fn errors_do_not_quote_private_keys() {
    const KEY: &str = "PRIVATE-KEY";
    let secret =
        "'@type': type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret\nname: s\n";
    for certificate in [
        format!("private_key: {KEY}"),
        format!("private_key: {{inline_bytes: '{KEY}!'}}"),
        format!("private_key: {{inline_string: [{KEY}]}}"),
        format!("private_key: {{inline_string: '{KEY}', x: 1}}"),
        format!("private_key: {{inline_string: '{KEY}', inline_string: '{KEY}'}}"),
        format!("private_key: {{inline_string: '{KEY}"),
    ] {
        let text = format!("{secret}tls_certificate: {{{certificate}}}");
        for error in errors(&Reader::new(), text.as_bytes()) {
            assert!(!error.contains(KEY), "{error}");
        }
    }
}
