//! A resource with a TTL: a runtime layer for an incident. Proxies drop it if the control plane stops renewing it.
//!
//! ```text
//! cargo run -p portolan-examples --bin ttl_runtime
//! ```
//!
//! The layer `base` has no TTL; `incident` has a TTL of one second. While `incident` is published, the server sends
//! heartbeats without the resource body before the TTL expires. When the server stops, the client drops the layer.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use portolan::core::node_hash::Constant;
use portolan::core::well_known::RUNTIME;
use portolan::prelude::*;
use portolan::resources::TypedResource;
use portolan::types::envoy::config::core::v3::Node;
use portolan::types::envoy::service::runtime::v3::Runtime;
use portolan::types::prost::Message;
use portolan::types::prost_types::value::Kind;
use portolan::types::prost_types::{Struct, Value};
use portolan_examples::{DemoClient, node};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

const KEY: &str = "overload.global_downstream_max_connections";

/// The model: the connection limit in each layer.
#[derive(Debug)]
struct Limits {
    base: u32,
    incident: Option<u32>,
}

fn layers(
    limits: &Limits,
    _: &&'static str,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    out.add(&layer("base", limits.base))?;
    if let Some(limit) = limits.incident {
        let brief = layer("incident", limit).to_resource();
        out.insert(brief.ttl(Duration::from_secs(1)))?;
    }
    Ok(())
}

fn layer(name: &str, limit: u32) -> Runtime {
    let kind = Some(Kind::NumberValue(limit.into()));
    Runtime {
        name: name.to_owned(),
        layer: Some(Struct {
            fields: [(KEY.to_owned(), Value { kind })].into(),
        }),
    }
}

/// The connection limit that a layer sets.
fn limit(layer: Runtime) -> f64 {
    let fields = layer.layer.unwrap_or_default().fields;
    match fields.get(KEY).and_then(|value| value.kind.as_ref()) {
        Some(Kind::NumberValue(limit)) => *limit,
        _ => 0.0,
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let plane = ControlPlane::builder(Constant::new("all"), layers).start();
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    let (stop, stopped) = oneshot::channel::<()>();
    let stopped = async {
        tokio::select! {
            _ = stopped => {}
            () = shutdown_signal() => {}
        }
    };
    let serving = tokio::spawn(plane.serve(incoming).until(stopped));

    let incident = |limit| Limits {
        base: 50_000,
        incident: Some(limit),
    };
    plane.publish(incident(1_000)).await?;
    let mut proxy = Proxy::connect(address).await?;
    proxy.receive(4).await?;
    plane.publish(incident(500)).await?;
    proxy.receive(3).await?;

    println!("stop the control plane");
    drop(stop);
    serving.await??;
    proxy.expire().await;
    Ok(())
}

/// A client that supports TTLs.
struct Proxy {
    client: DemoClient,
    /// The received layers with their expiry. `None`: no TTL.
    layers: BTreeMap<String, Option<Instant>>,
}

impl Proxy {
    async fn connect(server: SocketAddr) -> Result<Self, tonic::Status> {
        // Envoy does not announce this feature. The server sends it TTLs anyway.
        let node = Node {
            client_features: vec!["xds.config.supports-resource-ttl".to_owned()],
            ..node("proxy-1")
        };
        let mut client = DemoClient::connect(server, node).await?;
        client.subscribe(&RUNTIME, &["base", "incident"]).await;
        let layers = BTreeMap::new();
        Ok(Self { client, layers })
    }

    /// Receives and ACKs this many responses.
    async fn receive(&mut self, responses: usize) -> Result<(), Box<dyn Error>> {
        for _ in 0..responses {
            let response = self.client.next().await?;
            let response = response.ok_or("the server closed the stream")?;
            self.client.accept(&response).await;
            for resource in response.resources {
                let ttl = resource.ttl.map(Duration::try_from).transpose()?;
                let expiry = match ttl {
                    Some(ttl) => format!("TTL {ttl:?}"),
                    None => "no TTL".to_owned(),
                };
                match resource.resource {
                    Some(body) => {
                        let limit = limit(Runtime::decode(&*body.value)?);
                        println!("{}: {limit} connections, {expiry}", resource.name);
                    }
                    None => println!("{}: heartbeat, {expiry}", resource.name),
                }
                let end = ttl.map(|ttl| Instant::now() + ttl);
                self.layers.insert(resource.name, end);
            }
        }
        Ok(())
    }

    /// Waits until all layers with a TTL have expired.
    async fn expire(self) {
        for (name, end) in self.layers {
            match end {
                Some(end) => {
                    sleep_until(end).await;
                    println!("{name}: expired");
                }
                None => println!("{name}: kept"),
            }
        }
    }
}
