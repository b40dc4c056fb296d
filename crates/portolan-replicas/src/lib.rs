//! Distributes the clients of a Portolan control plane between its replicas.
//!
//! Replicas with the same model serve the same versions, so each of them can serve each client. There are two ways to
//! distribute the clients:
//!
//! | clients connect to | each replica translates | use |
//! |---|---|---|
//! | any replica, through a load balancer or a DNS name | all node groups | [`Balancer::new`] |
//! | the replica that owns their node group | its own node groups | [`bootstrap_cluster`] and [`Balancer::with_owners`] |
//!
//! This crate does not find the replicas. `portolan-etcd` does so, and runs the balancer.

mod balancer;
mod bootstrap;
mod replica;

pub use balancer::Balancer;
pub use bootstrap::bootstrap_cluster;
pub use replica::{Replica, rank};
