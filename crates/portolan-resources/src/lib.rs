//! Turns Envoy's messages into the [`Resource`](portolan_core::Resource)s of the Portolan xDS control plane.
//!
//! * [`AddTyped`] adds messages to a [`SnapshotBuilder`](portolan_core::SnapshotBuilder). [`TypedResource`] defines the
//!   type URL and the name of each message.
//! * [`build`] has short functions for common clusters, endpoints, listeners and routes. Each returns an ordinary
//!   message, so you can set its other fields.
//! * [`MapSorter`] makes resources of encoded messages from your own generated code, with any version of prost.
//! * [`EnvoyReferences`] reads the references of a resource, for safe transitions and consistency checks.
//!
//! ```
//! use portolan_core::{Snapshot, well_known};
//! use portolan_resources::{AddTyped, build};
//!
//! let mut snapshot = Snapshot::builder();
//! snapshot
//!     .add(&build::eds_cluster("web"))?
//!     .add(&build::assignment("web", ["10.0.0.1:80".parse()?]))?
//!     .add(&build::http_listener("ingress", "0.0.0.0:8080".parse()?, "routes"))?
//!     .add(&build::route_configuration("routes", [build::virtual_host("all", ["*"], [
//!         build::prefix_route("/", "web"),
//!     ])]))?;
//! let snapshot = snapshot.build();
//! assert!(snapshot.lookup(&well_known::CLUSTER, "web").present().is_some());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Messages of `envoy-types`
//! With the `envoy-types` feature, the messages of `envoy-types` 0.8 are resources too. An existing translator can
//! add them as they are:
//!
//! ```
//! # #[cfg(feature = "envoy-types")] {
//! use envoy_types::pb::envoy::config::cluster::v3::Cluster;
//! use portolan_core::Snapshot;
//! use portolan_resources::AddTyped;
//!
//! let mut cluster = Cluster::default();
//! cluster.name = "web".to_owned();
//! Snapshot::builder().add(&cluster)?;
//! # }
//! # Ok::<(), portolan_core::ResourceError>(())
//! ```
//!
//! If you pack them into a message of `portolan-types`, pass that message through a [`MapSorter`]. Their maps have a random
//! order, so the same content would otherwise be sent again after each publication.
//!
//! # Limits
//! This crate does not validate resources. Use the crate `portolan-consistency` to find missing references and invalid
//! fields before you publish.

#![cfg_attr(docsrs, feature(doc_cfg))]

pub mod build;
#[cfg(feature = "envoy-types")]
mod envoy_types;
mod inner;
#[cfg(feature = "reflect")]
#[doc(hidden)]
pub mod keys;
mod map_sorter;
#[cfg(feature = "reflect")]
#[doc(hidden)]
pub mod reflect;
mod typed;

pub use map_sorter::{MapSortError, MapSorter};
pub use portolan_analysis::EnvoyReferences;
pub use typed::{AddTyped, TypedResource};

/// Items for the other crates of Portolan. They are not part of the API, and can change in each release.
#[doc(hidden)]
pub mod internal {
    pub use crate::build::bootstrap::{RAISED_REGEX_LIMIT, default_runtime};
    pub use crate::build::duration::MAX_DURATION_SECONDS;
    pub use crate::build::health_host::is_valid_host_header;
    pub use crate::inner::{bound_addresses, inner_name};
}
