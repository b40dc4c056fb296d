//! Combines several sources into one: snapshots by node group, a linear cache with many endpoints and one with
//! overrides, and a custom source for secrets.
//!
//! ```text
//! cargo run -p portolan-examples --bin mux
//! ```
//!
//! The client has one stream for all four sources. If two sources have a resource of the same name, the first one wins,
//! and an observer is notified of the conflict.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Waker;

use portolan::cache::{Clash, ClashObserver, LinearCache, MuxCache, SnapshotCache};
use portolan::core::well_known::{CLUSTER, ENDPOINT, SECRET};
use portolan::core::{
    Announced, Node, Peer, Publication, ResourceBuilder, Snapshot, Source, StreamError, TypeUrl,
    View,
};
use portolan::prelude::*;
use portolan::resources::TypedResource;
use portolan::server::XdsServer;
use portolan_examples::{DemoClient, node};

const CLUSTERS: u16 = 10_000;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let (config, config_reader) = SnapshotCache::new(NodeId::default()).split();
    let (endpoints, endpoints_reader) = LinearCache::new(ENDPOINT).split();
    let (overrides, overrides_reader) = LinearCache::new(ENDPOINT).split();
    let vault = Vault::default();

    let mut mux = MuxCache::builder();
    let by_group = mux.part("config", Arc::new(config_reader));
    let all = mux.part("endpoints", Arc::new(endpoints_reader));
    let first = mux.part("overrides", Arc::new(overrides_reader));
    let secrets = mux.part("vault", Arc::new(vault.clone()));
    mux.otherwise([by_group])
        .route(ENDPOINT, [first, all])
        .route(SECRET, [secrets])
        .observe_clashes(Arc::new(PrintClashes));
    let xds = XdsServer::builder(Arc::new(mux.build())).build();
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    tokio::spawn(xds.serve(incoming).until(shutdown_signal()));

    let _ = endpoints.replace_all((0..CLUSTERS).map(|number| assignment(number, 8080)))?;
    // Endpoints are served once all of their sources have published, so publish an empty set of overrides.
    let _ = overrides.replace_all([])?;
    vault.store("certificate", "first")?;
    let mut snapshot = Snapshot::builder();
    for number in 0..CLUSTERS {
        snapshot.add(&build::eds_cluster(name(number)))?;
    }
    let _ = config.set(&"edge-1".to_owned(), snapshot.build());

    let mut client = DemoClient::connect(address, node("edge-1")).await?;
    for (url, name) in [
        (CLUSTER, "*"),
        (ENDPOINT, "cluster-7"),
        (SECRET, "certificate"),
    ] {
        client.subscribe(&url, &[name]).await;
        receive(&mut client).await?;
    }

    println!("update cluster-7");
    let _ = endpoints.upsert(assignment(7, 9090))?;
    receive(&mut client).await?;
    println!("renew the certificate");
    vault.store("certificate", "second")?;
    receive(&mut client).await?;
    println!("override cluster-7");
    let _ = overrides.upsert(assignment(7, 7070))?;
    receive(&mut client).await?;
    println!("remove the override");
    let _ = overrides.remove("cluster-7");
    receive(&mut client).await?;
    Ok(())
}

fn name(number: u16) -> String {
    format!("cluster-{number}")
}

/// A cluster's endpoints, with one address.
fn assignment(number: u16, port: u16) -> ResourceBuilder {
    let [high, low] = number.to_be_bytes();
    let address = SocketAddr::from(([10, 0, high, low], port));
    build::assignment(name(number), [address]).to_resource()
}

async fn receive(client: &mut DemoClient) -> Result<(), Box<dyn Error>> {
    let response = client.next().await?;
    let response = response.ok_or("the server closed the stream")?;
    let url = TypeUrl::from(response.type_url.as_str());
    let kind = url.as_str().rsplit('.').next().unwrap_or_default();
    println!("  received {} of type {kind}", response.resources.len());
    client.accept(&response).await;
    Ok(())
}

/// Prints conflicts between sources.
#[derive(Debug)]
struct PrintClashes;

impl ClashObserver for PrintClashes {
    fn began(&self, clash: &Clash<'_>) {
        let (served, hidden) = (clash.served, clash.hidden);
        println!(
            "  {}: the source {served} hides the source {hidden}",
            clash.name
        );
    }

    fn ended(&self, clash: &Clash<'_>) {
        println!("  {}: no longer overridden", clash.name);
    }
}

/// A custom source: the same secrets for all nodes. It wakes the streams itself, so `announce` has nothing to do.
#[derive(Clone, Debug, Default)]
struct Vault(Arc<Mutex<VaultState>>);

#[derive(Debug, Default)]
struct VaultState {
    publication: Option<Publication>,
    streams: BTreeMap<u64, Waker>,
    opened: u64,
}

impl Vault {
    fn store(&self, name: &str, key: &'static str) -> Result<(), ResourceError> {
        let mut secrets = Snapshot::builder();
        secrets.cover_only([SECRET]);
        secrets.add(&build::tls_certificate(name, key, key))?;
        let secrets = secrets.build();
        let wakers: Vec<_> = self.with(|state| {
            let next = match &state.publication {
                Some(last) => last.next(secrets),
                None => Publication::first(secrets),
            };
            state.publication = Some(next);
            state.streams.values().cloned().collect()
        });
        wakers.into_iter().for_each(Waker::wake);
        Ok(())
    }

    fn with<R>(&self, run: impl FnOnce(&mut VaultState) -> R) -> R {
        run(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Source for Vault {
    fn open(&self, _: &Arc<Node>, _: &Peer, waker: Waker) -> Result<Box<dyn View>, StreamError> {
        let stream = self.with(|state| {
            state.opened += 1;
            state.streams.insert(state.opened, waker);
            state.opened
        });
        let vault = self.clone();
        Ok(Box::new(VaultView { vault, stream }))
    }

    fn announce(&self, _: usize) -> Announced {
        Announced::All
    }

    fn register_announcer(&self, _: Waker) {}
}

#[derive(Debug)]
struct VaultView {
    vault: Vault,
    stream: u64,
}

impl View for VaultView {
    fn load(&self) -> Option<Publication> {
        self.vault.with(|state| state.publication.clone())
    }
}

impl Drop for VaultView {
    fn drop(&mut self) {
        let waker = self.vault.with(|state| state.streams.remove(&self.stream));
        drop(waker);
    }
}
