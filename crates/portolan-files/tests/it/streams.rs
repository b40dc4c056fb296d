//! JSON with several documents.

use portolan_files::Reader;

use crate::names;

const CLUSTER: &str = "type.googleapis.com/envoy.config.cluster.v3.Cluster";

fn cluster(name: &str) -> String {
    format!(r#"{{"@type": "{CLUSTER}", "name": "{name}"}}"#)
}

#[test]
fn documents_in_a_row_are_read() {
    let [a, b, c] = ["a", "b", "c"].map(cluster);
    for file in ["f.json", "f.jsonl", "<stdin>"] {
        for separator in ["\n", "\r\n\r\n", ""] {
            let text = format!("{a}{separator}[{b}, {c}]{separator}");
            let content = Reader::new().read(file, text.as_bytes()).unwrap();
            assert_eq!(names(&content), ["Cluster a", "Cluster b", "Cluster c"]);
        }
    }
}

#[test]
fn anything_else_behind_a_document_is_an_error() {
    for rest in ["]", ",", "1", "{"] {
        let text = format!("{}\n{rest}", cluster("a"));
        let error = Reader::new().read("f.jsonl", text.as_bytes()).unwrap_err();
        assert!(error.to_string().starts_with("f.jsonl:2:"), "{error}");
    }
}

#[test]
fn the_requests_of_a_recorded_stream_are_skipped() {
    let [a, b] = ["a", "b"].map(cluster);
    let sotw = format!(
        r#"{{"node": {{"id": "edge"}}, "typeUrl": "{CLUSTER}"}}
        {{"versionInfo": "1", "resources": [{a}, {b}], "typeUrl": "{CLUSTER}", "nonce": "1"}}
        {{"versionInfo": "1", "typeUrl": "{CLUSTER}", "responseNonce": "1"}}"#
    );
    let delta = format!(
        r#"{{"resources": [{{"name": "a", "resource": {a}}}], "nonce": "1"}}
        {{"type_url": "{CLUSTER}", "resource_names_subscribe": ["b"]}}
        {{"resources": [{{"name": "b", "resource": {b}}}], "nonce": "2"}}"#
    );
    for text in [sotw, delta] {
        let content = Reader::new().read("f.json", text.as_bytes()).unwrap();
        assert_eq!(names(&content), ["Cluster a", "Cluster b"]);
        assert_eq!(content.warnings(), []);
        assert!(content.bootstrap().is_none());
    }
    let only_request = format!(r#"{{"typeUrl": "{CLUSTER}", "responseNonce": "1"}}"#);
    assert!(
        Reader::new()
            .read("f.json", only_request.as_bytes())
            .is_err()
    );
}
