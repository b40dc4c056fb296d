//! A gateway for language models: team keys, routing by a header or the JSON body, and failover from your own pool to a provider.
//!
//! ```text
//! cargo run -p portolan-examples --bin model_gateway -- examples/models.json
//! ```
//!
//! It serves the Envoys of the cluster `edge` on port 18000, and reads the file again when you press Enter. Then:
//!
//! ```text
//! curl -H 'authorization: Bearer change-me' --json '{"model": "chat"}' localhost:10000/v1/chat/completions
//! ```
//!
//! `tests.rs` sends requests through a real Envoy:
//!
//! ```text
//! cargo test -p portolan-examples --bin model_gateway -- --include-ignored
//! ```

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use portolan::files::{FieldsExt, json, typed_config};
use portolan::prelude::*;
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan::types::envoy::config::listener::v3::Listener;
use portolan::types::envoy::config::route::v3::Route;
use serde::Deserialize;
use tokio::sync::mpsc;

/// It has no `Debug`, so that no log can print its keys.
#[derive(Clone, Deserialize)]
struct Gateway {
    address: SocketAddr,
    /// For all teams together, in each proxy.
    requests_per_minute: u32,
    /// The keys of each team. During a rotation, a team has two.
    teams: BTreeMap<String, Vec<String>>,
    /// The servers of each model. A pool can be empty.
    pools: BTreeMap<String, Vec<SocketAddr>>,
    provider: Provider,
}

#[derive(Clone, Deserialize)]
struct Provider {
    host: String,
    port: u16,
    /// A file on the proxy's machine.
    ca_file: String,
    key: String,
}

/// Copies the `model` of a JSON body into the request's metadata, and makes Envoy select the route again.
const READ_MODEL: &str = r#"
"@type": type.googleapis.com/envoy.extensions.filters.http.json_to_metadata.v3.JsonToMetadata
request_rules:
  rules:
  - selectors: [{ key: model }]
    on_present: { metadata_namespace: body, key: model, type: STRING }
"#;

fn translate(gateway: &Gateway, _: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let provider = add_provider(&gateway.provider, out)?;
    let mut by_header = Vec::new();
    let mut by_body = Vec::new();
    for (model, servers) in &gateway.pools {
        let pool = build::eds_cluster(format!("pool/{model}")).with_least_request();
        let failover = build::failover(format!("failover/{model}"), [&pool, &provider])?;
        out.add(&pool)?
            .add(&build::assignment(&pool.name, servers.iter().copied()))?;
        for cluster in failover.clusters() {
            out.add(cluster)?;
        }
        // A streamed response would otherwise end after 15 s.
        let route = failover.route("/").with_timeout(Duration::ZERO);
        by_header.push(route.clone().with_header("x-model", model));
        by_body.push(with_model_in_body(route, model)?);
    }
    let unknown = build::direct_response("/", 404, "unknown model");
    let routes = by_header.into_iter().chain(by_body).chain([unknown]);

    let teams = gateway.teams.iter();
    let keys = teams.flat_map(|(team, keys)| keys.iter().map(move |key| (team, key)));
    let limit = build::local_rate_limit(gateway.requests_per_minute, Duration::from_mins(1));
    // On the virtual host, the keys hold for the first route and for the one that the body selects.
    let host = build::virtual_host("models", ["*"], routes)
        .with_filter_config("keys", &build::api_keys("x-team", keys)?)
        .with_filter_config("limit", &limit);
    out.add(&build::route_configuration("routes", [host]))?
        .add(&listener(gateway.address)?)?;
    Ok(())
}

fn add_provider(provider: &Provider, out: &mut SnapshotBuilder) -> Result<Cluster, BoxError> {
    let Provider { host, key, .. } = provider;
    let cluster = build::strict_dns_cluster("provider", host, provider.port)
        .with_tls(&build::upstream_tls_from_file(host, &provider.ca_file))
        .with_credential("authorization", "provider-key");
    let secret = build::generic_secret("provider-key", format!("Bearer {key}"));
    out.add(&cluster)?.add(&secret)?;
    Ok(cluster)
}

fn with_model_in_body(route: Route, model: &str) -> Result<Route, BoxError> {
    let value = json!({ "string_match": { "exact": model } });
    let test = json!({ "filter": "body", "path": [{ "key": "model" }], "value": value });
    Ok(route.with_fields(json!({ "match": { "dynamic_metadata": [test] } }))?)
}

/// It depends on no team, model or key, so no such edit drains it. The keys come first, so that Envoy buffers no stranger's body.
fn listener(address: SocketAddr) -> Result<Listener, BoxError> {
    let manager = build::http_connection_manager("routes")
        .with_filter("keys", &build::api_key_auth("authorization"))
        .with_filter("limit", &build::local_rate_limit_per_route())
        .with_filter("model", &typed_config(READ_MODEL)?);
    let chain = build::http_filter_chain(&manager);
    Ok(build::listener("ingress", address, [chain]))
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt::init();
    let path = std::env::args().nth(1).ok_or("usage: model_gateway FILE")?;
    let plane = ControlPlane::builder(NodeCluster::default(), translate).start();
    plane.publisher().serve_group(&"edge".to_owned());
    plane.publish(read(&path)?).await?;

    let (pressed, mut reloads) = mpsc::channel(1);
    std::thread::spawn(move || {
        for _ in std::io::stdin().lines().map_while(Result::ok) {
            // One waiting reload reads all changes.
            let _ = pressed.try_send(());
        }
    });
    let reload = async {
        while reloads.recv().await.is_some() {
            let published = async { Ok::<_, BoxError>(plane.publish(read(&path)?).await?) };
            if let Err(error) = published.await {
                eprintln!("{path} is not published: {error}");
            }
        }
        std::future::pending().await
    };
    let incoming = Incoming::bind("127.0.0.1:18000")?;
    tokio::select! {
        served = plane.serve(incoming).until(shutdown_signal()) => Ok(served?),
        never = reload => never,
    }
}

/// The error has only a position, because serde's message can quote a key.
fn read(path: &str) -> Result<Gateway, BoxError> {
    let parsed = serde_json::from_slice(&std::fs::read(path)?);
    parsed.map_err(|error| format!("invalid at line {}", error.line()).into())
}
