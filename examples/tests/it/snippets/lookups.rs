use std::collections::BTreeMap;
use std::net::SocketAddr;

use portolan::TokioClock;
use portolan::cache::{OnDemandCache, RequestedName, Resolution, Resolver};
use portolan::core::ResourceFailure;
use portolan::prelude::*;
use tokio::sync::watch;

/// The address of each service, or `None` until the catalog has loaded.
#[derive(Clone)]
struct Catalog(watch::Receiver<Option<BTreeMap<String, SocketAddr>>>);

impl Resolver<String> for Catalog {
    async fn resolve(&self, requested: &RequestedName<String>) -> Resolution {
        let catalog = self.0.borrow();
        let Some(services) = &*catalog else {
            // `absent` would make a reconnecting client delete its cluster.
            return Resolution::failed(ResourceFailure::unavailable("the catalog is loading"));
        };
        let Some(address) = services.get(requested.name.as_str()).copied() else {
            return Resolution::absent();
        };
        let cluster = build::static_cluster(requested.name.as_str(), [address]);
        match cluster.to_resource().build() {
            Ok(resource) => Resolution::found(resource),
            Err(_) => Resolution::failed(ResourceFailure::unavailable("invalid catalog entry")),
        }
    }
}

fn start(translator: impl Translator<(), String>, mut catalog: Catalog) -> ControlPlane<(), String> {
    let cache = OnDemandCache::new(SnapshotCache::new(NodeCluster::default()), [well_known::CLUSTER]);
    let (writer, reader, resolutions) = cache.with_base(Snapshot::empty()).split();
    tokio::spawn(resolutions.run(catalog.clone(), TokioClock::new()));
    tokio::spawn(async move {
        while catalog.0.changed().await.is_ok() {
            writer.resolve_again();
        }
    });
    ControlPlane::builder(NodeCluster::default(), translator)
        .with_fallback_source([well_known::CLUSTER], reader)
        .start()
}
