//! The messages and gRPC stubs of the xDS APIs: Envoy v3, `xds`, `udpa` and `google.rpc`.
//!
//! Everything below the top-level modules is generated and committed, so a build needs neither `protoc` nor a build
//! script. Modules follow the protobuf packages: `envoy.config.cluster.v3.Cluster` is
//! [`envoy::config::cluster::v3::Cluster`].
//!
//! ```
//! use portolan_types::Any;
//! use portolan_types::envoy::config::cluster::v3::Cluster;
//! use portolan_types::envoy::service::discovery::v3::DiscoveryResponse;
//!
//! let cluster = Cluster {
//!     name: "backend".into(),
//!     connect_timeout: Some(prost_types::Duration { seconds: 1, nanos: 0 }),
//!     ..Cluster::default()
//! };
//! let response = DiscoveryResponse {
//!     version_info: "1".into(),
//!     resources: vec![Any::pack(&cluster)],
//!     type_url: <Cluster as prost::Name>::type_url(),
//!     ..DiscoveryResponse::default()
//! };
//! assert_eq!(response.resources[0].type_url, response.type_url);
//! ```
//!
//! # How the schema maps to Rust
//!
//! - `bytes` fields and the value of an [`Any`] are [`bytes::Bytes`], so clones share them.
//! - `map` fields are [`BTreeMap`](std::collections::BTreeMap)s, so equal messages have equal encodings.
//! - All messages implement [`prost::Name`] with a type URL in `type.googleapis.com/`.
//! - `google.protobuf.Duration`, `Timestamp` and `Struct` come from [`prost_types`], which this crate re-exports. A
//!   wrapper such as `UInt32Value` is an `Option<u32>` (`BytesValue`: `Option<Vec<u8>>`).
//! - Each service has a client and a server module, for example
//!   [`aggregated_discovery_service_client`](envoy::service::discovery::v3::aggregated_discovery_service_client). You
//!   can use them with any transport, so this crate does not depend on tonic's.
//! - The servers of the `services` feature replace invalid UTF-8 in a request's strings by U+FFFD, because Envoy copies
//!   the bytes of its clients into them.
//!
//! # Features
//!
//! The discovery, status and load reporting services are always available, with the messages of common resources and
//! extensions:
//!
//! - bootstraps, listeners, routes, clusters, endpoints, secrets and runtime layers
//! - listener filters: TLS inspector, HTTP inspector
//! - network filters: HTTP connection manager, TCP proxy
//! - HTTP filters: router, compressor, CORS, health check, JWT, local and global rate limit, RBAC
//! - access logs in files and on standard output; compression with Brotli, gzip and Zstandard
//! - clusters: aggregate, DNS; load balancing: least request, round robin; upstream HTTP options
//! - transport sockets: TLS, raw buffer
//!
//! Each feature adds other messages. No feature is enabled by default, because all together double the compile time.
//!
//! | feature | adds |
//! |---|---|
//! | `clusters` | cluster types, health checkers, retry and outlier plug-ins, upstream protocols |
//! | `extensions` | matchers, resource monitors, gRPC credentials, Wasm, `TypedStruct` and other extensions |
//! | `http-filters` | HTTP filters and their extensions: compression, path rewriting, header formatting |
//! | `load-balancing` | load balancing policies |
//! | `network-filters` | network, listener and UDP filters |
//! | `services` | other gRPC services of Envoy, such as access logs, authorization and rate limits, and their data |
//! | `telemetry` | access loggers, formatters, tracers, stat sinks |
//! | `transport-sockets` | transport sockets other than TLS, and QUIC |
//! | `descriptors` | `FILE_DESCRIPTOR_SET`, the schema itself |
//! | `full` | all of these |
//!
//! # Limitations
//!
//! The extensions in Envoy's `contrib` directory are missing, and so is everything before version 3 of the API.
//!
//! The crate has no validation, no JSON support, and only the default values of protobuf. Messages and
//! fields have no comments, but link to their documentation.
//!
//! The messages have every field of Envoy 1.40, and a few newer ones. Later releases add fields and enum variants, so
//! end each struct literal with `..Default::default()`, and give each `match` a `_` arm.
//! Configure a `contrib` extension with an `xds.type.v3.TypedStruct`.
//!
//! To generate the code again, run `cargo xtask codegen` in the repository, see `proto/README.md`.

#![cfg_attr(docsrs, feature(doc_cfg))]

/// The runtime of the messages in the required version.
pub use {prost, prost_types};

pub use crate::any::{Any, UnpackError};
pub use crate::generated::*;

mod any;
#[rustfmt::skip]
#[allow(
    missing_docs,
    unused_qualifications,
    clippy::all,
    clippy::exhaustive_enums,
    clippy::exhaustive_structs,
    clippy::too_many_lines,
    clippy::use_self,
    reason = "generated as is; a protobuf message is open by nature, and enum values have no comments"
)]
mod generated;
#[cfg(feature = "services")]
mod lossy;
mod secrets;

/// The schema of every message in this crate, whichever features are on, as an encoded
/// `google.protobuf.FileDescriptorSet`.
///
/// Each file comes behind its imports. Options are kept, among them the `validate.rules` of Envoy's API; comments
/// are not.
#[cfg(feature = "descriptors")]
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!("generated/descriptors.bin");
