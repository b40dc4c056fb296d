//! A linear cache with the endpoints of 100,000 clusters. A change is sent only to the clients that subscribe to it.
//!
//! ```text
//! cargo run -p portolan-examples --bin linear_endpoints
//! ```
//!
//! There is no translator: the program writes single resources to the cache. Two clients subscribe to a few names each,
//! as gRPC clients do. Each receives only its own endpoints, and a batch of changes is one response.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;

use portolan::cache::{LinearCache, LinearCacheWriter};
use portolan::core::{Published, ResourceBuilder, well_known::ENDPOINT};
use portolan::prelude::*;
use portolan::resources::TypedResource;
use portolan::server::XdsServer;
use portolan_examples::{DemoClient, node};
use tonic::Status;

const CLUSTERS: u16 = 50_000;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let (writer, reader) = LinearCache::new(ENDPOINT).split();
    // Fill the cache in one step. Otherwise, clients that connect in between learn that the other resources do not
    // exist.
    let _ = writer.replace_all(everything())?;
    println!("{} clusters have endpoints", writer.len());

    let xds = XdsServer::builder(Arc::new(reader)).build();
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    tokio::spawn(xds.serve(incoming).until(shutdown_signal()));
    let mut cart = Proxy::connect(address, "cart", &["blue-7", "green-7"]).await?;
    let mut search = Proxy::connect(address, "search", &["blue-42"]).await?;

    // No client subscribes to blue-1, so this update is not sent.
    print("update blue-1", writer.upsert(endpoints("blue", 1, 9090))?);
    print("update blue-7", writer.upsert(endpoints("blue", 7, 9090))?);
    cart.receive().await?;
    print(
        "update blue-42",
        writer.upsert(endpoints("blue", 42, 9090))?,
    );
    search.receive().await?;

    print("update a batch", move_all_of_seven(&writer)?);
    cart.receive().await?;

    // Envoy keeps using the endpoints of a removed assignment. Empty it to stop traffic, and remove it only after
    // its cluster has been deleted.
    let empty = build::assignment("blue-42", []).to_resource();
    print("empty blue-42", writer.upsert(empty)?);
    search.receive().await?;
    print("remove blue-42", writer.remove("blue-42"));
    search.receive().await?;

    // An equal resource is not published again.
    print(
        "update green-7",
        writer.upsert(endpoints("green", 7, 7070))?,
    );
    Ok(())
}

fn everything() -> impl Iterator<Item = ResourceBuilder> {
    let of = move |color| (0..CLUSTERS).map(move |number| endpoints(color, number, 8080));
    ["blue", "green"].into_iter().flat_map(of)
}

/// A cluster's endpoints, with one address.
fn endpoints(color: &str, number: u16, port: u16) -> ResourceBuilder {
    let [high, low] = number.to_be_bytes();
    let address = SocketAddr::from(([10, 0, high, low], port));
    build::assignment(format!("{color}-{number}"), [address]).to_resource()
}

/// Updates two resources atomically.
fn move_all_of_seven(writer: &LinearCacheWriter) -> Result<Published, ResourceError> {
    writer.batch(|edit| {
        edit.upsert(endpoints("blue", 7, 7070))?
            .upsert(endpoints("green", 7, 7070))?;
        Ok(())
    })
}

fn print(action: &str, published: Published) {
    match published {
        Published::Changed(generation) => println!("{action}: publication {}", generation.get()),
        _ => println!("{action}: unchanged"),
    }
}

struct Proxy {
    name: &'static str,
    client: DemoClient,
}

impl Proxy {
    async fn connect(
        server: SocketAddr,
        name: &'static str,
        names: &[&str],
    ) -> Result<Self, Status> {
        let client = DemoClient::connect(server, node(name)).await?;
        let mut proxy = Self { name, client };
        proxy.client.subscribe(&ENDPOINT, names).await;
        proxy.receive().await?;
        Ok(proxy)
    }

    async fn receive(&mut self) -> Result<(), Status> {
        let response = self.client.next().await?;
        let response =
            response.ok_or_else(|| Status::unavailable("the server closed the stream"))?;
        let names: Vec<_> = response.resources.iter().map(|r| r.name.as_str()).collect();
        let (names, removed) = (names.join(" "), response.removed_resources.join(" "));
        println!("  {} received [{names}], removed [{removed}]", self.name);
        self.client.accept(&response).await;
        Ok(())
    }
}
