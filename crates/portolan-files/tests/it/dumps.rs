use portolan_files::Reader;

use crate::{errors, names, read};

const DUMP: &str = r#"{ "configs": [
  { "@type": "type.googleapis.com/envoy.admin.v3.BootstrapConfigDump",
    "bootstrap": { "static_resources": { "clusters": [{ "name": "static" }] } } },
  { "@type": "type.googleapis.com/envoy.admin.v3.ClustersConfigDump", "version_info": "1", "new_field": 1,
    "static_clusters": [{ "cluster": { "@type": "type.googleapis.com/envoy.config.cluster.v3.Cluster", "name": "static" } }],
    "dynamic_active_clusters": [{ "version_info": "1", "last_updated": "2026-01-02T03:04:05.678Z",
      "cluster": { "@type": "type.googleapis.com/envoy.config.cluster.v3.Cluster", "name": "web" } }],
    "dynamic_warming_clusters": [{
      "cluster": { "@type": "type.googleapis.com/envoy.config.cluster.v3.Cluster", "name": "web", "connect_timeout": "1s" } }] },
  { "@type": "type.googleapis.com/envoy.admin.v3.ListenersConfigDump",
    "dynamic_listeners": [{ "name": "l",
      "active_state": { "listener": { "@type": "type.googleapis.com/envoy.config.listener.v3.Listener", "name": "l" } },
      "draining_state": { "listener": { "@type": "type.googleapis.com/envoy.config.listener.v3.Listener", "name": "old" } },
      "error_state": { "details": "no",
        "failed_configuration": { "@type": "type.googleapis.com/envoy.config.listener.v3.Listener", "name": "bad" } } }] },
  { "@type": "type.googleapis.com/envoy.admin.v3.RoutesConfigDump",
    "static_route_configs": [{ "route_config": { "@type": "type.googleapis.com/envoy.config.route.v3.RouteConfiguration", "name": "inline" } }],
    "dynamic_route_configs": [{ "route_config": { "@type": "type.googleapis.com/envoy.config.route.v3.RouteConfiguration", "name": "r" } }] },
  { "@type": "type.googleapis.com/envoy.admin.v3.SecretsConfigDump",
    "dynamic_active_secrets": [{ "name": "s", "secret": { "@type": "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret", "name": "s" } }] }
] }"#;

#[test]
fn resources_in_use_are_read_from_a_config_dump() {
    let content = read(DUMP);
    let expected = [
        "Cluster static",
        "Cluster web",
        "Listener l",
        "RouteConfiguration r",
        "Secret s",
    ];
    assert_eq!(names(&content), expected);
    let warnings: Vec<_> = content.warnings().iter().map(ToString::to_string).collect();
    assert_eq!(
        warnings,
        [
            "f:4:92: envoy.admin.v3.ClustersConfigDump has no field \"new_field\" in Envoy 1.40; if it is from a newer API, --descriptors can add it",
            "f:14:22: the proxy has rejected an update of \"bad\", so that version is not read: no",
        ]
    );
    assert_eq!(content.rejections().len(), 1);
}

#[test]
fn resources_are_read_from_a_client_status_response() {
    let text = r#"{ "config": [{ "node": { "id": "n" }, "genericXdsConfigs": [
        { "typeUrl": "type.googleapis.com/envoy.config.cluster.v3.Cluster", "name": "web", "versionInfo": "1",
          "xdsConfig": { "@type": "type.googleapis.com/envoy.config.cluster.v3.Cluster", "name": "web" }, "clientStatus": "ACKED" },
        { "typeUrl": "type.googleapis.com/envoy.config.cluster.v3.Cluster", "name": "gone", "clientStatus": "DOES_NOT_EXIST" }
    ] }] }"#;
    assert_eq!(names(&read(text)), ["Cluster web"]);
}

#[test]
fn one_dump_is_read_from_the_output_of_egctl() {
    let expected = names(&read(DUMP));
    // A namespace can have the name of a key that marks another kind of document.
    for namespace in ["gateways", "admin", "xds"] {
        let text = format!(
            r#"{{"{namespace}": {{"pod": {DUMP}}}, "gatewayClass": {{"kind": "GatewayClass"}}}}"#
        );
        assert_eq!(names(&read(&text)), expected, "{namespace}");
    }
    let two = format!(r#"{{"gateways": {{"one": {DUMP}, "two": {DUMP}}}}}"#);
    let found = errors(&Reader::new(), two.as_bytes());
    assert!(
        found[0].contains(r#"has 2 config dumps, such as "gateways one", "gateways two""#),
        "{found:?}"
    );
}

#[test]
fn a_field_that_the_generated_messages_lack_is_encoded() {
    let content = read("clusters: [{name: web, health_checks: [{name: tcp}]}]");
    // `health_checks` is field 8 of a cluster, and `name` field 27 of a health check.
    assert!(
        content.resources()[0]
            .1
            .body()
            .ends_with(b"\x42\x06\xda\x01\x03tcp")
    );
}
