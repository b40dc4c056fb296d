//! Determines which resources a stream may send during the transition from one publication to the next.
//!
//! The [`Planner`] reads the client only through [`ClientState`], and does not change it. Data that depends only on two
//! publications is cached in their values and shared by all streams: their differences, the new references, and
//! intermediate sets such as the union of their clusters.
//!
//! A *referrer* is a resource of a type that may refer to clusters, such as a listener or a route configuration.
//!
//! Three rules keep a transition from doing worse than sending everything in order:
//!
//! - Referrers that decide about a request together are a unit, and wait as a whole (`units`).
//! - A unit waits only while its previous version is known to work as it was published (`preconditions`).
//! - A removal waits only for the previous versions that referred to the removed resource (`former_users`).
//!
//! # Example
//!
//! An Envoy has the route configuration `main`, which refers to the cluster `v1`. A publication replaces `v1` by `v2`, and
//! changes `main` to refer to `v2`. Each plan results in the *permitted* snapshot, which the stream then sends as usual.
//!
//! | event | decision | permitted snapshot |
//! |---|---|---|
//! | The publication arrives. | `main` newly refers to `v2`, which is not active, so its unit waits. The old `main` keeps `v1`. | `v1`, `v2`, old `main` |
//! | Envoy ACKs `v2` and its endpoints. | The unit is committed. The old `main` is now a former user of `v1`. | `v1`, `v2`, new `main` |
//! | Envoy ACKs `main`. | The grace period of `v1` starts. | the same |
//! | The grace period ends. | The transition is over. | `v2`, new `main` |
//!
//! If Envoy does not ACK `v2` within the time limit, the planner *steps aside*: it permits the new `main` anyway, and reports why.
//!
//! # Files
//!
//! | question | files |
//! |---|---|
//! | When does a plan run, and in which steps? | `planner/`; its inputs: `context`, `client_state`; its result: `plan` |
//! | Which resources changed, and which belong together? | `changes`, `units` |
//! | May a unit wait? | `preconditions`, `backends`, `baseline`, `size` |
//! | For which clusters, and how long? | `delayed_updates`, `warming`, `empty_clusters`, `waits`, `times` |
//! | How long does a removed resource remain? | `delayed_removals`, `former_users`, `draining_routes` |
//! | Which resources does a reconnecting client have? | `claim`, `resume`, `resumed_resources`, `other_replica` |
//! | When does it get clusters? | `cluster_stream`, `routes_first` |

mod backends;
mod baseline;
mod changes;
mod claim;
mod client_state;
mod cluster_stream;
mod context;
mod delayed_removals;
mod delayed_updates;
mod draining_routes;
mod empty_clusters;
mod former_users;
mod other_replica;
mod plan;
mod planner;
mod preconditions;
mod resume;
mod resumed_resources;
mod routes_first;
mod size;
#[cfg(test)]
mod tests;
mod times;
mod units;
mod waits;
mod warming;

pub(crate) use self::claim::Claim;
pub(crate) use self::client_state::{ClientState, Status};
pub(crate) use self::planner::Planner;
pub use self::times::{SafeTimes, Transitions};
pub(crate) use self::waits::Clocks;
