//! An extension from YAML is the same as one from its Rust type, for the builders and for the rest of the library.

use portolan_core::{References as _, well_known};
use portolan_files::{FieldsExt, Printer, json, typed_config};
use portolan_resources::build::all_setters::*;
use portolan_resources::{EnvoyReferences, build};
use prost::Message as _;

use super::EXTENSIONS;

#[test]
fn each_builder_for_any_message_takes_a_typed_config() {
    let typed = build::file_access_log("/dev/stdout");
    let yaml =
        format!("'@type': {EXTENSIONS}.access_loggers.file.v3.FileAccessLog\npath: /dev/stdout");
    let read = typed_config(&yaml).unwrap();
    let manager = || build::http_connection_manager("routes");
    let route = || build::prefix_route("/", "web");
    assert_eq!(
        manager().with_filter("a", &read),
        manager().with_filter("a", &typed)
    );
    assert_eq!(
        manager().with_access_log(&read),
        manager().with_access_log(&typed)
    );
    assert_eq!(
        route().with_filter_config("a", &read),
        route().with_filter_config("a", &typed)
    );
    assert_eq!(
        build::network_filter("a", &read),
        build::network_filter("a", &typed)
    );
    assert_eq!(
        build::listener_filter("a", &read),
        build::listener_filter("a", &typed)
    );
    assert_eq!(
        build::transport_socket("a", &read),
        build::transport_socket("a", &typed)
    );
    assert_eq!(
        build::access_log("a", &read),
        build::access_log("a", &typed)
    );
}

#[test]
fn an_extension_from_outside_of_the_api_is_a_typed_struct() {
    let config = typed_config(
        "{ '@type': type.googleapis.com/xds.type.v3.TypedStruct, type_url: a/shop.Own, value: { b: 1 } }",
    );
    let config = config.unwrap();
    assert_eq!(
        config.type_url,
        "type.googleapis.com/xds.type.v3.TypedStruct"
    );
    assert!(config.value.starts_with(b"\x0a\x0aa/shop.Own\x12"));
}

#[test]
fn the_references_and_the_secrets_of_an_extension_are_found() {
    let authorization = typed_config(&format!(
        "'@type': {EXTENSIONS}.filters.http.ext_authz.v3.ExtAuthz
grpc_service: {{ envoy_grpc: {{ cluster_name: authorizer }} }}"
    ));
    let passwords = typed_config(&format!(
        "'@type': {EXTENSIONS}.filters.http.basic_auth.v3.BasicAuth"
    ));
    let passwords = passwords
        .unwrap()
        .with_fields(json!({ "users": { "inline_string": "staff:hunter2" } }));
    let manager = build::http_connection_manager("routes")
        .with_filter("passwords", &passwords.unwrap())
        .with_filter("authorization", &authorization.unwrap());
    let chain = build::http_filter_chain(&manager);
    let body = build::listener("ingress", ([127, 0, 0, 1], 80).into(), [chain]).encode_to_vec();

    let shown = Printer::new()
        .json(well_known::LISTENER.as_str(), &body)
        .to_string();
    assert!(
        shown.contains("[redacted]") && !shown.contains("hunter2"),
        "{shown}"
    );
    let facts = EnvoyReferences::default().facts(&well_known::LISTENER, &body.into());
    let mut names: Vec<_> = facts
        .references()
        .iter()
        .map(|target| target.name().as_str())
        .collect();
    names.sort_unstable();
    assert_eq!(names, ["authorizer", "routes"]);
}
