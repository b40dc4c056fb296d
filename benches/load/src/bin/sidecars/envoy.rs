//! The real Envoy among the sidecars. Its admin interface is too slow for a measurement, so it is read after each phase.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use portolan_harness::{Envoy, ensure, eventually};
use portolan_load::{Error, mesh, resource_name};

/// Starts sidecar 0. `tls` is the directory of its certificates.
pub(crate) async fn start(
    program: &Path,
    server: SocketAddr,
    is_sotw: bool,
    tls: &Path,
) -> Result<Envoy, Error> {
    let (port, api) = (server.port(), if is_sotw { "GRPC" } else { "DELTA_GRPC" });
    let directory = tls.display();
    let yaml = format!(
        r#"
node: {{ id: sidecar-0, cluster: g0 }}
admin: {{ address: {{ socket_address: {{ address: 127.0.0.1, port_value: 0 }} }} }}
dynamic_resources:
  ads_config: {{ api_type: {api}, set_node_on_first_message_only: true, grpc_services: [envoy_grpc: {{ cluster_name: xds }}] }}
  cds_config: {{ ads: {{}}, initial_fetch_timeout: 0s }}
  lds_config: {{ ads: {{}}, initial_fetch_timeout: 0s }}
static_resources:
  clusters:
  - name: xds
    http2_protocol_options: {{}}
    load_assignment:
      cluster_name: xds
      endpoints: [lb_endpoints: [endpoint: {{ address: {{ socket_address: {{ address: 127.0.0.1, port_value: {port} }} }} }}]]
    transport_socket:
      name: tls
      typed_config:
        "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext
        common_tls_context:
          alpn_protocols: [h2]
          tls_certificates:
          - certificate_chain: {{ filename: "{directory}/client.pem" }}
            private_key: {{ filename: "{directory}/client.key" }}
          validation_context: {{ trusted_ca: {{ filename: "{directory}/ca.pem" }} }}
"#
    );
    Envoy::start_yaml(program, &yaml).await
}

/// Waits until the Envoy uses these revisions of the edited endpoints and of its routes, and has the endpoints of the last
/// of `services`, if that service was added.
pub(crate) async fn confirm(
    envoy: &Envoy,
    endpoints: usize,
    routes: usize,
    route_edits: usize,
    services: usize,
) -> Result<(), Error> {
    let edited_route = routes + route_edits * mesh::ROUTE_EDIT;
    let mut expected = vec![
        format!(r#""port_value":{}"#, mesh::PORT + endpoints),
        format!(r#""timeout":"{}s""#, mesh::TIMEOUT + routes),
        format!(r#""timeout":"{}s""#, mesh::TIMEOUT + edited_route),
    ];
    if services > mesh::SERVICES {
        let name = resource_name(services - 1);
        expected.push(format!(r#""cluster_name":"{name}""#));
        expected.push(format!(r#""domains":["{name}"]"#));
    }
    // The whole dump of a gateway takes seconds. `%7C` is the bar between alternatives.
    let path = format!(
        "/config_dump?include_eds&name_regex={}%7C.*-{:06}.*%7C.*-{:06}.*",
        mesh::ROUTES,
        mesh::EDITED,
        services - 1
    );
    until_dump_has(envoy, &path, &expected).await
}

/// Waits until a route of the Envoy leads to the cluster with this number.
pub(crate) async fn confirm_move(envoy: &Envoy, target: usize) -> Result<(), Error> {
    let path = format!("/config_dump?name_regex={}", mesh::ROUTES);
    let route = format!(r#""cluster":"{}""#, resource_name(target));
    until_dump_has(envoy, &path, &[route]).await
}

async fn until_dump_has(envoy: &Envoy, path: &str, expected: &[String]) -> Result<(), Error> {
    // Envoy waits for up to 30 s between its attempts to reconnect.
    let limit = Duration::from_secs(90);
    let has_both = || async {
        let dump = envoy.json(path).await?.to_string();
        let missing = expected.iter().find(|text| !dump.contains(*text));
        ensure(missing.is_none(), format!("no {missing:?}"))
    };
    let confirmed = eventually("the changes in Envoy", limit, has_both).await;
    Ok(confirmed.map_err(|error| format!("{error}\n{}", envoy.log()))?)
}
