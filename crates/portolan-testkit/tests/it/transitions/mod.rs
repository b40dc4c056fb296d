//! Safe transitions between snapshots: routes and listeners wait for their clusters, and the removal of a cluster is
//! delayed until nothing refers to it.

mod busy;
mod constant_moves;
mod delays;
mod deleted_backends;
mod discovered;
mod empty_clusters;
mod encoded;
mod events;
mod grpc_model;
pub(crate) mod harness;
mod hidden_nacks;
mod inputs;
mod judge;
mod known_versions;
mod model;
mod moves;
mod named_clusters;
mod reconnects;
mod reference_chains;
mod removal_delays;
mod removed_routes;
mod repairs;
mod settling;
mod stuck;
mod units;
mod unknown_nacks;
mod virtual_hosts;
mod warming_reconnects;
