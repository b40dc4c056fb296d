//! Histories of clients whose requests hide a NACK. Each has a record of its own.

mod rate_limit_service;
mod reconnects;
mod throttled_envoy;
mod ztunnel;
