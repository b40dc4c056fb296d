//! Simulated Envoys on steered caches, with virtual time.

#![cfg(test)]

mod bed;
mod crash;
mod disk;
mod quarantine;
mod released;
mod rollback;
mod rollout;
mod stores;
