//! Basic types of the Portolan xDS control plane, and the traits between its crates.
//!
//! | type | meaning |
//! |---|---|
//! | [`TypeUrl`], [`ResourceType`] | the URL of a resource type; the behaviour of this type in the protocol. You can add types of your own |
//! | [`Resource`], [`ResourceSet`], [`Snapshot`] | one named, versioned and encoded resource; the resources of one type; the sets of a node group. These values are immutable, and different versions share equal parts |
//! | [`Publication`] | a published snapshot with its number |
//! | [`Version`] | identifies content on the wire |
//! | [`Node`], [`Peer`] | the client's description of itself; its address and TLS identity |
//! | [`NodeHash`] | assigns a node to a group. The module [`node_hash`] has ready-made implementations |
//!
//! # For implementers
//!
//! These traits connect the crates. You need them only to write a cache, a publisher or a reader of references of your own.
//!
//! | trait | meaning |
//! |---|---|
//! | [`Source`], [`View`] | provides resources to a server; the source as one stream sees it |
//! | [`SnapshotWriter`] | receives snapshots from a publisher |
//! | [`DeliverySink`], [`GroupObserver`] | receives the progress of each stream; is notified when groups get or lose their nodes |
//! | [`References`] | reads references to other resources from a resource |
//!
//! This crate has no protobuf messages, I/O, clocks or threads.

mod delivery;
mod delivery_record;
mod digest;
mod error;
mod group_observer;
#[doc(hidden)]
pub mod internal;
mod interner;
mod log_limit;
mod lookup;
mod nack_reader;
mod name;
mod node;
pub mod node_hash;
mod peer;
mod peer_queue;
mod pool;
#[cfg(feature = "metrics")]
#[doc(hidden)]
pub mod recording;
mod references;
mod reported_versions;
mod resource;
mod resource_failure;
mod resource_set;
mod resource_type;
mod secret_text;
mod snapshot;
mod snapshot_writer;
mod source;
mod stream_error;
mod timed_entry;
mod type_url;
mod version;
mod wire;
mod xdstp;

pub use delivery::{DeliverySink, Settlement, ViewId};
pub use delivery_record::RejectedResource;
pub use error::ResourceError;
pub use group_observer::GroupObserver;
pub use lookup::Lookup;
pub use name::Name;
pub use node::{Locality, MetadataValue, Node};
#[doc(inline)]
pub use node_hash::{GroupKey, NodeHash, NodeId};
pub use peer::Peer;
pub use references::{Facts, ReadyWhen, Reference, References, SourceId, Strength};
pub use reported_versions::ReportedVersions;
pub use resource::{Resource, ResourceBuilder};
pub use resource_failure::{FailureCode, ResourceFailure};
pub use resource_set::Selection;
pub use resource_set::{Diff, ResourceSet, ResourceSetEdit};
pub use resource_type::{
    Draining, MissingName, OnInvalid, ResourceType, ResourceTypes, ResponseSplit, SotwMode,
    well_known,
};
pub use snapshot::{Coverage, Generation, Publication, Referrer, Snapshot, SnapshotBuilder};
pub use snapshot_writer::Published;
/// *For implementers* of a cache that a publish loop writes to.
pub use snapshot_writer::SnapshotWriter;
pub use source::{Announced, Source, SubscriptionChange, TurnEnd, View};
pub use stream_error::{StreamError, StreamErrorKind};
pub use type_url::TypeUrl;
pub use version::Version;
