//! Simulated Envoys on steered caches, with virtual time.

#![cfg(test)]

mod bed;
mod crash;
mod disk;
mod disk_faults;
mod keys;
mod layers;
mod model;
mod quarantine;
mod released;
mod remote;
mod rollback;
mod rollout;
mod secrets;
mod stores;
mod subscriptions;
mod waking;
