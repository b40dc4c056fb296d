use portolan_files::{Reader, merge};

use crate::{errors, names, read};

const CLUSTER: &str = "type.googleapis.com/envoy.config.cluster.v3.Cluster";

#[test]
fn a_resource_a_list_and_several_documents_are_read() {
    let text = format!(
        "'@type': {CLUSTER}\nname: a\n---\n- {{'@type': {CLUSTER}, name: b}}\n- {{name: c, '@type': {CLUSTER}}}\n---\n"
    );
    assert_eq!(names(&read(&text)), ["Cluster a", "Cluster b", "Cluster c"]);
}

#[test]
fn resources_of_discovery_responses_are_read() {
    let sotw = format!(
        r#"{{"versionInfo": "1", "typeUrl": "{CLUSTER}", "nonce": "x", "resources": [{{"@type": "{CLUSTER}", "name": "a"}}]}}"#
    );
    assert_eq!(names(&read(&sotw)), ["Cluster a"]);
    let delta = format!(
        r#"{{"systemVersionInfo": "1", "removedResources": ["x"], "resources": [
            {{"name": "a", "version": "1", "aliases": ["b"], "resource": {{"@type": "{CLUSTER}", "name": "a"}}}}]}}"#
    );
    let content = read(&delta);
    assert_eq!(names(&content), ["Cluster a"]);
    assert_eq!(content.resources()[0].1.aliases()[0].as_str(), "b");
    // Without the fields that only delta responses have.
    let delta = delta.replace(
        r#""systemVersionInfo": "1", "removedResources": ["x"], "#,
        "",
    );
    assert_eq!(names(&read(&delta)), ["Cluster a"]);
}

#[test]
fn static_resources_of_a_bootstrap_are_read() {
    let text = "
node: { id: node, cluster: group }
admin: { address: { socket_address: { address: 127.0.0.1, port_value: 9901 } } }
static_resources:
  clusters: [{ name: a, connect_timeout: 1s }]
  listeners: [{ address: { socket_address: { address: 127.0.0.1, port_value: 80 } } }]
  secrets: [{ name: s }]
";
    let content = read(text);
    assert_eq!(
        names(&content),
        ["Cluster a", "Listener tcp_127.0.0.1:80", "Secret s"]
    );
    assert_eq!(content.resources()[0].0.to_string(), "f:5:14");
    let typo = text.replace("admin: { address", "admin: { adress");
    assert_eq!(
        errors(&Reader::new(), typo.as_bytes()),
        [
            "f:3:10: envoy.config.bootstrap.v3.Admin has no field \"adress\" in Envoy 1.40; did you mean \"address\"?"
        ]
    );
}

#[test]
fn the_default_type_applies_to_resources_without_a_type() {
    let text = br#"[{"name": "a"}, {"name": "b", "loadAssignment": {"clusterName": "b"}}]"#;
    let reader = Reader::new().with_default_type("Cluster").unwrap();
    assert_eq!(
        names(&reader.read("f", text).unwrap()),
        ["Cluster a", "Cluster b"]
    );
    let reader = Reader::new().with_default_type(CLUSTER).unwrap();
    assert_eq!(
        names(&reader.read("f", text).unwrap()),
        ["Cluster a", "Cluster b"]
    );
    assert!(errors(&Reader::new(), text)[0].contains("--type"));
    assert!(Reader::new().with_default_type("Clutser").is_err());
}

#[test]
fn an_error_states_what_a_document_can_be() {
    for text in ["cluster", "a: b", "[1]", "{}"] {
        let errors = errors(&Reader::new(), text.as_bytes());
        assert!(
            errors[0].contains("a discovery response, a bootstrap, a config dump"),
            "{errors:?}"
        );
    }
}

#[test]
fn equal_duplicates_are_merged_and_different_ones_are_conflicts() {
    let one = format!("{{'@type': {CLUSTER}, name: a, connect_timeout: 1s}}");
    let same = format!("{{name: a, connectTimeout: 1.0s, '@type': {CLUSTER}}}");
    let other = one.replace("1s", "2s");
    let merged = merge(&[read(&one), read(&same)]);
    assert!(merged.conflicts().is_empty());
    let merged = merge(&[read(&one), read(&other)]);
    assert_eq!(
        merged.conflicts()[0].to_string(),
        "f:1:1: Cluster \"a\" is already defined differently at f:1:1"
    );
}
