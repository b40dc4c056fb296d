//! On-demand virtual hosts (VHDS): looked up at the first request for a host, and released when no proxy subscribes to
//! them.
//!
//! ```text
//! cargo run -p portolan-examples --bin on_demand_virtual_hosts
//! ```
//!
//! There are too many hosts to send all of them to each proxy. Envoy with the on-demand filter pauses the first request
//! for a host, subscribes to `<route configuration>/<host>`, and continues with the response. This example looks the
//! host up in a slow registry; the result depends on the node's cluster. The server also reports hosts that do not
//! exist, so that their requests fail immediately.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use portolan::TokioClock;
use portolan::cache::{OnDemandCache, RequestedName, Resolution, Resolver, SnapshotCache};
use portolan::core::node_hash::NodeCluster;
use portolan::core::well_known::VIRTUAL_HOST;
use portolan::core::{Resource, Snapshot};
use portolan::prelude::*;
use portolan::server::XdsServer;
use portolan::types::envoy::config::core::v3::Node;
use portolan::types::envoy::config::route::v3::VirtualHost;
use portolan::types::envoy::config::route::v3::route::Action;
use portolan::types::envoy::config::route::v3::route_action::ClusterSpecifier;
use portolan::types::prost::Message;
use portolan_examples::{DemoClient, node};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::sleep;

/// The registry of all hosts.
struct Registry {
    released: UnboundedSender<String>,
}

impl Resolver<String> for Registry {
    async fn resolve(&self, requested: &RequestedName<String>) -> Resolution {
        let Some((_, host)) = requested.name.rsplit_once('/') else {
            return Resolution::absent();
        };
        println!("looking up {host} for {}", requested.group);
        sleep(Duration::from_millis(20)).await;
        match host {
            "cart.example" => found(requested, host, &format!("cart-{}", requested.group)),
            _ => Resolution::absent(),
        }
    }

    fn released(&self, requested: &RequestedName<String>) {
        let _ = self.released.send(requested.name.to_string());
    }
}

/// A virtual host that routes all requests to one cluster.
fn found(requested: &RequestedName<String>, host: &str, cluster: &str) -> Resolution {
    let routes = [build::prefix_route("/", cluster)];
    let host = build::virtual_host(requested.name.as_str(), [host], routes);
    let resource = Resource::builder(VIRTUAL_HOST, requested.name.clone(), host.encode_to_vec());
    match resource.build() {
        Ok(resource) => Resolution::found(resource),
        Err(_) => Resolution::absent(),
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // The group key is `node.cluster`. `writer.set` would publish the listeners, routes and clusters of a group.
    let cache = OnDemandCache::new(SnapshotCache::new(NodeCluster::default()), [VIRTUAL_HOST]);
    let (writer, reader, resolutions) = cache.with_base(Snapshot::empty()).split();
    let (released, mut releases) = unbounded_channel();
    tokio::spawn(resolutions.run(Registry { released }, TokioClock::new()));
    let xds = XdsServer::builder(Arc::new(reader)).build();
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    tokio::spawn(xds.serve(incoming).until(shutdown_signal()));
    let proxy = Node {
        cluster: "eu".to_owned(),
        ..node("proxy-1")
    };
    let mut client = DemoClient::connect(address, proxy).await?;

    for name in ["shop/cart.example", "shop/nowhere.example"] {
        println!("proxy subscribes to {name}");
        client.subscribe(&VIRTUAL_HOST, &[name]).await;
        receive(&mut client).await?;
    }

    println!("update cart.example");
    let requested = RequestedName::new("eu".to_owned(), VIRTUAL_HOST, "shop/cart.example".into());
    writer.revise(&requested, found(&requested, "cart.example", "cart-new"));
    receive(&mut client).await?;

    println!("proxy unsubscribes from shop/cart.example");
    client
        .unsubscribe(&VIRTUAL_HOST, &["shop/cart.example"])
        .await;
    if let Some(name) = releases.recv().await {
        println!("released {}", name.trim_start_matches("shop/"));
    }
    Ok(())
}

/// Receives one response and prints its hosts.
async fn receive(client: &mut DemoClient) -> Result<(), Box<dyn Error>> {
    let response = client.next().await?;
    let response = response.ok_or("the server closed the stream")?;
    client.accept(&response).await;
    for resource in response.resources {
        let Some(body) = resource.resource else {
            println!("  {}: does not exist", resource.name);
            continue;
        };
        let host = VirtualHost::decode(&*body.value)?;
        let action = host.routes.into_iter().find_map(|route| route.action);
        if let Some(Action::Route(route)) = action
            && let Some(ClusterSpecifier::Cluster(cluster)) = route.cluster_specifier
        {
            println!("  {}: routes to {cluster}", resource.name);
        }
    }
    Ok(())
}
