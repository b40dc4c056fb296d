//! Tests of the findings in whole snapshots.

mod again;
mod backends;
mod composed;
mod credentials;
mod declared;
mod discovered;
mod domains;
mod dual_stack;
mod failover;
mod grpc_only;
mod jwks_urls;
mod kinds;
mod mcp;
mod no_effect;
mod places;
mod references;
mod schema;
mod structure;
mod typed_structs;
mod udp;
mod unused;
mod values;
mod world;
