//! Simulated Envoys on steered caches, with virtual time.

#![cfg(test)]

mod bed;
mod crash;
mod declared_types;
mod deploys;
mod disk;
mod disk_answers;
mod disk_contents;
mod disk_endpoints;
mod disk_faults;
mod disk_history;
mod disk_repair;
mod disk_secrets;
mod expiry;
mod fleet_rollback;
mod handover;
mod hot_restart;
mod keys;
mod lost_canaries;
mod lost_configs;
mod mesh;
mod model;
mod moved_decisions;
mod nacked_rollout;
mod quarantine;
mod recorded_endpoints;
mod released;
mod released_fleet;
mod remote;
mod rollback;
mod rollout;
mod secrets;
mod shared_history;
mod shared_quarantine;
mod shared_rollout;
mod standby;
mod stores;
mod subscriptions;
mod trust;
mod two_processes;
mod virtual_hosts;
mod waking;
mod without_record;
