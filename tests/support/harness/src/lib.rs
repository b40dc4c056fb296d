//! The clients, servers and processes that the tests of all packages share.
//!
//! This crate does not depend on the server or the caches, so that their own tests can use it.

#![expect(
    clippy::exhaustive_enums,
    clippy::exhaustive_structs,
    reason = "not published"
)]

mod backend;
mod certificates;
mod client;
mod closed_port;
mod envoy;
mod envoy_version;
mod forwarder;
mod http;
pub mod load;
mod open_files;
// Shared with `TestEnvoy` as files, because a dependency on `portolan` would include the server.
#[expect(unreachable_pub, reason = "public in `portolan`")]
#[path = "../../../../crates/portolan/src/testing/envoy/port.rs"]
mod port;
#[path = "../../../../crates/portolan/src/testing/envoy/process.rs"]
mod process;
mod program;
mod runner;
mod wait;

pub use backend::Backend;
pub use certificates::{Authority, Identity, ring_provider, trusting};
pub use client::{Delta, Request, Responses, Sotw, Stream, Transport, connect};
pub use closed_port::ClosedPort;
pub use envoy::{Bootstrap, Envoy, EnvoyResources};
pub use envoy_version::EnvoyVersion;
pub use forwarder::Forwarder;
pub use http::{Reply, exchange, get, get_with, send};
pub use open_files::raise_open_file_limit;
pub use program::Program;
pub use runner::{Runner, Selection, note};
pub use wait::{WaitError, ensure, eventually};

/// The error of a test.
pub type TestError = Box<dyn std::error::Error + Send + Sync>;

/// Reserves a loopback address for another process, like `portolan::testing::free_address`.
///
/// # Errors
/// There is no free port.
pub async fn free_address() -> Result<std::net::SocketAddr, TestError> {
    Ok(port::free_address()?)
}
