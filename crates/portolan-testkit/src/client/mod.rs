//! Clients without I/O: the caller passes them responses and the time, and polls them for requests.

mod envoy;
mod grpc;
mod interface;
mod mux;
mod plain;
mod validator;

pub use self::envoy::{EnvoyClient, EnvoyMux};
pub use self::grpc::GrpcClient;
pub use self::interface::Client;
pub use self::plain::PlainClient;
