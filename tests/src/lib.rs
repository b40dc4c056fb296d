//! Building blocks for tests with several crates: an Envoy, backends, a control plane that records its events, and
//! clients in this process.

mod backend;
mod built;
mod client;
mod control_plane;
mod envoy;
mod http;
mod identity;
mod peer;
mod port;
mod recorder;
mod scope;
mod tls_proxy;
mod wait;

pub use backend::Backend;
pub use built::Built;
pub use client::{Delta, Sotw, Stream};
pub use control_plane::TestControlPlane;
pub use envoy::{Bootstrap, Envoy, EnvoyResources};
pub use http::{Reply, get, get_with};
pub use identity::Identity;
pub use peer::Peer;
pub use port::free_address;
pub use recorder::{Recorded, Recorder};
pub use scope::{scope, scoped_routes};
pub use tls_proxy::TlsProxy;
pub use wait::{WaitError, eventually};

/// The error of a test.
pub type TestError = Box<dyn std::error::Error + Send + Sync>;
