//! Envoy follows written files through changes of clusters, routes and endpoints, and no request fails.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use portolan::core::Snapshot;
use portolan::resources::build;
use portolan_files::{Reader, SubscriptionFiles, merge};
use portolan_tests::{Backend, TestError, ensure, eventually, free_address, get, note};
use tempfile::TempDir;

use crate::{TIMEOUT, start};

/// Has each kind of subscription that becomes a file. The filter adds the secret to the requests.
const RESOURCES: &str = "
- '@type': ENVOY.config.listener.v3.Listener
  name: in
  address: { socket_address: { address: 127.0.0.1, port_value: LISTENER } }
  filter_chains:
  - filters:
    - name: http
      typed_config:
        '@type': ENVOY.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
        stat_prefix: in
        rds: { route_config_name: routes/all, config_source: { ads: {} } }
        http_filters:
        - name: credentials
          config_discovery:
            config_source: { ads: {} }
            type_urls: [ENVOY.extensions.filters.http.credential_injector.v3.CredentialInjector]
        - { name: router, typed_config: { '@type': ENVOY.extensions.filters.http.router.v3.Router } }
- '@type': ENVOY.config.core.v3.TypedExtensionConfig
  name: credentials
  typed_config:
    '@type': ENVOY.extensions.filters.http.credential_injector.v3.CredentialInjector
    credential:
      name: generic
      typed_config:
        '@type': ENVOY.extensions.http.injected_credentials.generic.v3.Generic
        credential: { name: token, sds_config: { ads: {} } }
- '@type': ENVOY.extensions.transport_sockets.tls.v3.Secret
  name: token
  generic_secret: { secret: { inline_string: test } }
- '@type': ENVOY.config.route.v3.RouteConfiguration
  name: routes/all
  virtual_hosts: [{ name: all, domains: ['*'], routes: [{ match: { prefix: / }, route: { cluster: CLUSTER } }] }]
- '@type': ENVOY.config.cluster.v3.Cluster
  name: CLUSTER
  type: EDS
  eds_cluster_config: { eds_config: { self: {} } }
- '@type': ENVOY.config.endpoint.v3.ClusterLoadAssignment
  cluster_name: CLUSTER
  endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: BACKEND } } } }] }]
";

pub(crate) async fn run(envoy: &Path) -> Result<(), TestError> {
    let (blue, green) = (
        Backend::start("blue").await?,
        Backend::start("green").await?,
    );
    let (directory, listener) = (TempDir::new()?, free_address().await?);
    let files = SubscriptionFiles::new(directory.path())?;
    files.write(&snapshot(listener, "first", &blue)?)?;
    let envoy = start(envoy, files.bootstrap(build::node("proxy", "files"))).await?;
    let answers = |body: &'static str| async move {
        let reply = get(listener, "/").await?;
        let is_right = reply.status == 200 && reply.body == body;
        ensure(is_right, format!("{reply:?}"))
    };
    let first = eventually("the first files", TIMEOUT, || answers("blue")).await;
    first.map_err(|error| format!("{error}\n{}", envoy.log()))?;

    let mut requests = 0;
    for (backend, body) in [(&green, "green"), (&blue, "blue")] {
        let (files, next) = (files.clone(), snapshot(listener, "second", backend)?);
        let writer = tokio::task::spawn_blocking(move || files.write(&next));
        while !writer.is_finished() {
            let reply = get(listener, "/").await?;
            if reply.status != 200 {
                return Err(format!("during the change to {body}: {reply:?}").into());
            }
            requests += 1;
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        writer.await??;
        eventually("the changed files", TIMEOUT, || answers(body)).await?;
    }
    let is_removed = || async {
        let clusters = envoy.resources().await?.active;
        let is_removed = clusters.iter().eq(["second"]);
        ensure(is_removed, format!("{clusters:?}"))
    };
    eventually("the removal of the first cluster", TIMEOUT, is_removed).await?;
    note(format!(
        "Envoy follows written files: {requests} requests during two changes, none failed"
    ));
    Ok(())
}

fn snapshot(listener: SocketAddr, cluster: &str, backend: &Backend) -> Result<Snapshot, TestError> {
    let text = RESOURCES
        .replace("ENVOY", "type.googleapis.com/envoy")
        .replace("LISTENER", &listener.port().to_string())
        .replace("BACKEND", &backend.address().port().to_string())
        .replace("CLUSTER", cluster);
    let content = Reader::new().read("resources.yaml", text.as_bytes())?;
    Ok(merge(&[content]).snapshot().clone())
}
