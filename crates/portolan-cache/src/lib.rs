//! The caches of the Portolan xDS control plane.
//!
//! Your program writes resources to a cache, and an xDS server reads them. Call `split` on a cache, keep the writer, and pass the
//! reader to the server. Each write that changes something is a *publication*. The server opens a *view* of the cache for each
//! stream, and loads the newest publication when it can send a response.
//!
//! | cache | written data | clients |
//! |---|---|---|
//! | [`SnapshotCache`] | snapshots with all types | each node group has its own snapshot |
//! | [`OnDemandCache`] | snapshots, and results of looking up other names | each node group has its own snapshot |
//! | [`LinearCache`] | resources of one type, individually or in batches | all nodes receive the same resources |
//! | [`MuxCache`] | none, because it combines other sources by type or as unions | depends on these sources |
//!
//! ```
//! use std::sync::Arc;
//! use std::task::Waker;
//!
//! use portolan_cache::SnapshotCache;
//! use portolan_core::{Announced, Node, NodeId, Peer, Resource, Snapshot, Source, well_known::CLUSTER};
//!
//! let (writer, reader) = SnapshotCache::new(NodeId::default()).split();
//!
//! // A stream opens a view. There is no snapshot for its node yet.
//! let node = Arc::new(Node::new("edge-1"));
//! let view = reader.open(&node, &Peer::unknown(), Waker::noop().clone())?;
//! assert!(view.load().is_none());
//!
//! // A publisher writes a snapshot.
//! let mut snapshot = Snapshot::builder();
//! snapshot.insert(Resource::builder(CLUSTER, "backend", &b"\x0a\x07backend"[..]))?;
//! let published = writer.set(&"edge-1".to_owned(), snapshot.build());
//!
//! // The server wakes the stream, which then loads the publication.
//! assert_eq!(reader.announce(256), Announced::All);
//! let publication = view.load().expect("it was published");
//! assert_eq!(publication.generation(), published.generation());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Cost of publishing
//!
//! The cost does not depend on the number of streams. [`set`](SnapshotCacheWriter::set) only replaces a pointer and queues the
//! group. [`upsert`](LinearCacheWriter::upsert) queues the changed name if a client is subscribed to it. A task of the server then
//! wakes the streams in small batches ([`Source::announce`](portolan_core::Source::announce)). It wakes only the streams that
//! subscribe to a changed resource. A stream is not woken again before it has loaded a publication, and it always loads the newest
//! one. A slow client therefore skips publications, but does not delay the publisher.
//!
//! # Locks and panics
//!
//! No lock is held while external code runs. Wakers, observers, delivery sinks, node hashes and the closures of
//! [`update`](SnapshotCacheWriter::update) and [`batch`](LinearCacheWriter::batch) may therefore call the cache. The
//! only exceptions are `Hash`, `Eq` and `Clone` of a group key. A panic in an observer, sink or waker affects neither
//! the publisher nor other streams.
//!
//! # Limits of this crate
//!
//! The caches forward ACKs and NACKs, and remember only whether a sleeping stream had settled. The protocol engine
//! processes nonces, and decides which resources a client receives. The caches neither store data on disk nor delay or
//! check snapshots. The crate has no threads, clocks or async runtime.

mod contain;
mod head;
mod history;
mod linear_cache;
mod mux_cache;
mod on_demand_cache;
mod snapshot_cache;
mod subscription;
#[cfg(test)]
mod test_waker;
mod wake_queue;

pub use linear_cache::{LinearCache, LinearCacheReader, LinearCacheWriter, LinearEdit};
pub use mux_cache::{Clash, ClashObserver, MuxCache, MuxCacheBuilder, PartId};
pub use on_demand_cache::{
    Clock, Keep, OnDemandCache, OnDemandCacheReader, OnDemandCacheWriter, OnDemandLimits,
    RequestedName, Resolution, Resolutions, Resolver,
};
pub use snapshot_cache::{
    PastPublication, SnapshotCache, SnapshotCacheReader, SnapshotCacheWriter,
};

/// Items for the other crates of Portolan. They are not part of the API, and can change in each release.
#[doc(hidden)]
pub mod internal {
    pub use crate::on_demand_cache::{Step, Ticket};
    pub use portolan_core::internal::CONFIGURATION;
}
