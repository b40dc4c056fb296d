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
//! - A unit waits only on a known ground, on which its previous version works as it was published (`ground`).
//! - A removal waits only for the previous versions that referred to the removed resource (`former_users`).

mod backends;
mod baseline;
mod changes;
mod client_state;
mod cluster_stream;
mod context;
mod delayed_removals;
mod delayed_updates;
mod draining_routes;
mod empty_clusters;
mod former_users;
mod ground;
mod other_replica;
mod plan;
mod planner;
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

pub(crate) use self::client_state::{ClientState, Status};
pub(crate) use self::planner::Planner;
pub(crate) use self::resume::Claim;
pub use self::times::{SafeTimes, Transitions};
pub(crate) use self::waits::Clocks;
