//! Errors quote no secret: neither ours, nor those of Envoy.

use portolan_files::internal::secret_values;
use portolan_files::{Printer, Reader, from_json};
use portolan_types::Any;
use serde_json::json;

use crate::{errors, read};

const TYPE: &str = "type.googleapis.com/";
const SECRET: &str = "envoy.extensions.transport_sockets.tls.v3.Secret";
const KEYS: &str = "envoy.extensions.filters.http.api_key_auth.v3.ApiKeyAuth";

fn error_in(name: &str, fields: &str) -> String {
    let text = format!(
        "'@type': {TYPE}envoy.config.core.v3.TypedExtensionConfig\nname: a\ntyped_config: {{'@type': {TYPE}{name}, {fields}}}"
    );
    errors(&Reader::new(), text.as_bytes()).join("\n")
}

#[test]
fn an_error_quotes_nothing_inside_a_sensitive_field() {
    let provider =
        |config| format!("tls_certificate: {{private_key_provider: {{typed_config: {config}}}}}");
    let typed = |name, fields| provider(format!("{{'@type': {TYPE}{name}, {fields}}}"));
    let secret = |value| format!("generic_secret: {{secret: {value}}}");
    for (name, fields, expected) in [
        (
            SECRET,
            secret("{inline_string:hush}"),
            "put a space after \"inline_string:\"",
        ),
        (SECRET, secret("{hush: 1}"), "DataSource has no such field"),
        (SECRET, secret("{a:hush, a:hush}"), "duplicate key"),
        (SECRET, secret("{hush: 1, hush: 2}"), "duplicate key"),
        (
            SECRET,
            typed("google.protobuf.Duration", "value: hush"),
            "must be a duration",
        ),
        (
            SECRET,
            typed("google.protobuf.Duration", "hush: 1s"),
            "only the key",
        ),
        (
            SECRET,
            typed("envoy.config.cluster.v3.Cluster", "lb_policy: hush"),
            "enum value; use",
        ),
        (
            SECRET,
            typed("envoy.config.core.v3.hush", "a: b"),
            "unknown type",
        ),
        (
            KEYS,
            "credentials: [{key:hush}]".to_owned(),
            "put a space after \"key:\"",
        ),
        (
            KEYS,
            "credentials: [{key: a,hush}]".to_owned(),
            "Credential has no such field",
        ),
    ] {
        let error = error_in(name, &fields);
        assert!(
            error.contains(expected) && !error.contains("hush"),
            "{fields}: {error}"
        );
    }
}

#[test]
fn an_error_beside_a_sensitive_field_quotes_its_name() {
    let error = error_in(
        SECRET,
        "tls_certificate: {private_key: {filename: a}, chain: b}",
    );
    assert!(error.contains("no field \"chain\""), "{error}");
}

#[test]
fn the_rejection_in_a_config_dump_loses_the_keys_of_its_resource() {
    let keys = json!({ "@type": format!("{TYPE}{KEYS}"), "credentials": [{ "key": "hush" }] });
    let listener = json!({
        "@type": format!("{TYPE}envoy.config.listener.v3.Listener"),
        "filter_chains": [{ "filters": [{ "typed_config": keys }] }],
    });
    let failure = json!({ "details": "Duplicated key: 'hush'", "failed_configuration": listener });
    let listeners = json!({
        "@type": format!("{TYPE}envoy.admin.v3.ListenersConfigDump"),
        "dynamic_listeners": [{ "error_state": failure }],
    });
    let content = read(&json!({ "configs": [listeners] }).to_string());
    let warning = content.warnings()[0].text();
    assert!(warning.ends_with("key: '[redacted]'"), "{warning}");
}

fn values_of(message: serde_json::Value) -> Vec<String> {
    let any: Any = from_json(message.to_string().as_bytes()).unwrap();
    let values = secret_values(&any.type_url, &any.value).into_iter();
    values
        .map(|value| String::from_utf8(value).unwrap())
        .collect()
}

#[test]
fn the_values_of_a_secret_include_its_base64_and_its_lines_but_no_path() {
    let secrets = json!({ "a": { "inline_string": "first line\nb" }, "b": { "filename": "/key" } });
    let secret =
        json!({ "@type": format!("{TYPE}{SECRET}"), "generic_secret": { "secrets": secrets } });
    assert_eq!(
        values_of(secret),
        ["Zmlyc3QgbGluZQpi", "first line", "first line\nb"]
    );
}

#[test]
fn the_values_of_a_secret_include_its_start_before_a_nul() {
    let credentials = json!([{ "key": "start\u{0}rest" }]);
    let keys = json!({ "@type": format!("{TYPE}{KEYS}"), "credentials": credentials });
    assert!(values_of(keys).contains(&"start".to_owned()));
}

#[test]
fn the_id_of_an_api_client_is_no_secret() {
    let credentials = json!([{ "key": "hush", "client": "payments" }]);
    let keys = json!({ "@type": format!("{TYPE}{KEYS}"), "credentials": credentials });
    assert_eq!(values_of(keys), ["aHVzaA==", "hush"]);
}

#[test]
fn a_typed_struct_with_mistakes_has_the_values_that_its_json_has() {
    let credentials = json!([{ "key": "one" }, { "key": 123 }, { "key:two": null }]);
    let message = json!({
        "@type": format!("{TYPE}xds.type.v3.TypedStruct"),
        "type_url": format!("{TYPE}{KEYS}"),
        "value": { "credentials": credentials, "forwarding": "yes" },
    });
    assert_eq!(values_of(message), ["123", "key:two", "one"]);
}

#[test]
fn the_keys_of_an_object_in_place_of_a_secret_are_secrets() {
    let message = json!({
        "@type": format!("{TYPE}xds.type.v3.TypedStruct"),
        "type_url": format!("{TYPE}{KEYS}"),
        "value": { "credentials": [{ "key": { "hush": true } }] },
    });
    assert_eq!(values_of(message), ["hush"]);
}

#[test]
fn a_pkcs12_file_is_a_secret_in_each_field() {
    let file = "MIIJQQIBAzCCCQcGCSqGSIb3DQEHAaA";
    for body in [
        json!({ "inline_bytes": file }),
        json!({ "inline_string": format!("p12 = '{file}'") }),
    ] {
        let response = json!({ "@type": format!("{TYPE}envoy.config.route.v3.DirectResponseAction"), "body": body });
        let any: Any = from_json(response.to_string().as_bytes()).unwrap();
        assert!(
            Printer::new().has_secret(&any.type_url, &any.value),
            "{body}"
        );
        let shown = Printer::new().json(&any.type_url, &any.value);
        assert!(!shown.to_string().contains("MIIJ"), "{shown}");
    }
}
