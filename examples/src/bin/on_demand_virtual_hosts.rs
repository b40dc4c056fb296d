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
//! exist, so that their requests fail immediately. While the registry is down, proxies keep their hosts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use portolan::TokioClock;
use portolan::cache::{OnDemandCache, RequestedName, Resolution, Resolver, SnapshotCache};
use portolan::core::node_hash::NodeCluster;
use portolan::core::well_known::{LISTENER, VIRTUAL_HOST};
use portolan::core::{Resource, ResourceFailure, Snapshot};
use portolan::files::typed_config;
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
    is_down: Arc<AtomicBool>,
    /// Lets `main` wait for events that produce no response.
    events: UnboundedSender<String>,
}

impl Registry {
    /// Stands in for a database query. Returns the host's cluster, or `None` if the host does not exist.
    async fn query(&self, host: &str, group: &str) -> Result<Option<String>, BoxError> {
        sleep(Duration::from_millis(20)).await;
        if self.is_down.load(Ordering::Relaxed) {
            return Err("connection refused".into());
        }
        match host {
            "cart.example" => Ok(Some(format!("cart-{group}"))),
            _ => Ok(None),
        }
    }
}

impl Resolver<String> for Registry {
    async fn resolve(&self, requested: &RequestedName<String>) -> Resolution {
        let Some((_, host)) = requested.name.rsplit_once('/') else {
            return Resolution::absent();
        };
        println!("looking up {host} for {}", requested.group);
        match self.query(host, &requested.group).await {
            Ok(Some(cluster)) => found(requested, host, &cluster),
            Ok(None) => Resolution::absent(),
            // `absent` would make proxies delete the host. After `failed`, they keep it and the cache retries.
            Err(error) => {
                let _ = self.events.send(format!("  lookup failed: {error}"));
                Resolution::failed(ResourceFailure::unavailable("the registry is down"))
            }
        }
    }

    fn released(&self, requested: &RequestedName<String>) {
        let _ = self.events.send(format!("released {}", requested.name));
    }
}

/// A virtual host that routes all requests to one cluster.
fn found(requested: &RequestedName<String>, host: &str, cluster: &str) -> Resolution {
    let routes = [build::prefix_route("/", cluster)];
    let host = build::virtual_host(requested.name.as_str(), [host], routes);
    let resource = Resource::builder(VIRTUAL_HOST, requested.name.clone(), host.encode_to_vec());
    match resource.build() {
        Ok(resource) => Resolution::found(resource),
        Err(_) => Resolution::failed(ResourceFailure::unavailable("invalid registry entry")),
    }
}

/// Everything that a proxy needs apart from the virtual hosts.
fn base() -> Result<Snapshot, BoxError> {
    let on_demand = typed_config(
        "'@type': type.googleapis.com/envoy.extensions.filters.http.on_demand.v3.OnDemand",
    )?;
    let manager = build::http_connection_manager("shop").with_filter("on_demand", &on_demand);
    let chain = build::http_filter_chain(&manager);
    let address = "127.0.0.1:10000".parse()?;
    let mut out = Snapshot::builder();
    out.add(&build::listener("ingress", address, [chain]))?
        .add(&build::vhds_route_configuration("shop"))?;
    for (name, backend) in [
        ("cart-eu", "127.0.0.1:9001"),
        ("cart-new", "127.0.0.1:9002"),
    ] {
        out.add(&build::static_cluster(name, [backend.parse()?]))?;
    }
    Ok(out.build())
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    // The group key is `node.cluster`.
    let cache = OnDemandCache::new(SnapshotCache::new(NodeCluster::default()), [VIRTUAL_HOST]);
    let (writer, reader, resolutions) = cache.split();
    // Proxies wait until their group has a base. An empty base would delete a reconnecting proxy's listeners.
    let _ = writer.set(&"eu".to_owned(), base()?);
    let is_down = Arc::new(AtomicBool::new(false));
    let (sender, mut events) = unbounded_channel();
    let registry = Registry {
        is_down: Arc::clone(&is_down),
        events: sender,
    };
    tokio::spawn(resolutions.run(registry, TokioClock::new()));
    let xds = XdsServer::builder(Arc::new(reader)).build();
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    tokio::spawn(xds.serve(incoming).until(shutdown_signal()));
    let proxy = Node {
        cluster: "eu".to_owned(),
        ..node("proxy-1")
    };
    let mut client = DemoClient::connect(address, proxy).await?;
    client.subscribe(&LISTENER, &["*"]).await;
    for listener in client.next_update().await?.resources {
        println!("proxy received listener {}", listener.name);
    }

    for name in ["shop/cart.example", "shop/nowhere.example"] {
        println!("proxy subscribes to {name}");
        client.subscribe(&VIRTUAL_HOST, &[name]).await;
        receive(&mut client).await?;
    }

    println!("refresh cart.example while the registry is down");
    is_down.store(true, Ordering::Relaxed);
    writer.resolve_again_if(|requested| requested.name.as_str() == "shop/cart.example");
    println!("{}", events.recv().await.ok_or("the resolver stopped")?);
    is_down.store(false, Ordering::Relaxed);

    println!("update cart.example");
    let requested = RequestedName::new("eu".to_owned(), VIRTUAL_HOST, "shop/cart.example".into());
    writer.revise(&requested, found(&requested, "cart.example", "cart-new"));
    receive(&mut client).await?;

    println!("proxy unsubscribes from shop/cart.example");
    client
        .unsubscribe(&VIRTUAL_HOST, &["shop/cart.example"])
        .await;
    println!("{}", events.recv().await.ok_or("the resolver stopped")?);
    Ok(())
}

/// Receives one response and prints its hosts.
async fn receive(client: &mut DemoClient) -> Result<(), BoxError> {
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
