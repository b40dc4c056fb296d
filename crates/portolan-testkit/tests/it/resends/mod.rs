//! Unchanged resources that the server sends again, because the client would otherwise lack or discard them.

mod config_sources;
mod endpoints_after_clusters;
mod leases;
mod members;
mod ttl;
