//! Tests of the wire format and the services through the public API.
//!
//! Most tests call the service without a transport, so that they control what is polled and when. The clock is tokio's
//! paused one. The tests in `http2` use tonic's server in memory, also with the paused clock. The tests in `loopback`,
//! `transport`, `standby`, `mtls` and `tenants` use TCP.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod admission;
mod claims;
mod client;
mod closing;
mod confirmations;
mod expired_certificates;
mod faults;
mod fetch;
mod health;
mod http2;
mod incomplete_requests;
mod large_responses;
mod lifecycle;
mod load_reports;
mod logs;
mod long_waits;
mod loopback;
#[cfg(feature = "metrics")]
mod metrics;
mod mtls;
mod nacked_secrets;
mod nodes;
mod observers;
mod own_node_only;
mod patience;
mod postponed_request;
mod reflection;
mod released;
mod requests;
mod responses;
mod resync;
mod schema;
mod secret_access;
mod services;
mod source;
mod standby;
mod start_queue;
mod status;
mod tenants;
mod tls_files;
mod tls_handshakes;
mod transitions;
mod transport;
mod ttl;
mod turns;
#[cfg(unix)]
mod unix_socket;
mod unknown_services;
mod warnings;
mod wildcard;
mod wrong_protocols;
