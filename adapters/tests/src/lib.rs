//! A network that can be cut, and the Envoy of the main workspace's tests.

// The package of these files would compile all extensions of Envoy once more.
#[path = "../../../tests/src/envoy.rs"]
mod envoy;
#[path = "../../../tests/src/http.rs"]
mod http;
mod network;
#[path = "../../../tests/src/wait.rs"]
mod wait;

pub use envoy::*;
pub use http::*;
pub use network::Network;
pub use portolan::translator::BoxError as TestError;
pub use wait::*;
