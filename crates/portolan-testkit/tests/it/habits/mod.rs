//! Histories of clients whose requests hide a NACK or a wait. Each has a record of its own.

mod mixed_nacks;
mod rate_limit_service;
mod reconnects;
mod restarted_server;
mod route_sources;
mod throttled_envoy;
mod unknown_clusters;
mod ztunnel;
