//! Tests xDS control planes without sockets, sleeps or real time.
//!
//! A [`Pair`] connects a [`Client`] and a protocol session in one thread, with a virtual clock. Clients do no I/O:
//! [`EnvoyClient`] and [`GrpcClient`] behave like the real ones, and expose the resources that they have and use; the
//! test controls a [`PlainClient`]. A [`Transcript`] records the messages, and tests compare it with literal text.
//! Tests can also add latency, slow readers, withheld ACKs, lost streams and NACKs.
//!
//! Resources are [fixtures](fixture) with a few words as their bodies. They come from any
//! [`Source`](portolan_core::Source), such as a cache, or a [`TestSource`], which serves one snapshot to all nodes.
//!
//! ```
//! use std::time::Duration;
//!
//! use portolan_core::well_known::{CLUSTER, ENDPOINT};
//! use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, TestSource, fixture};
//!
//! let source = TestSource::new();
//! source.put([fixture::cluster("a"), fixture::endpoints("a", "10.0.0.1")]);
//! source.put([fixture::tcp_listener("l")]);
//!
//! let mut pair = Pair::new(EnvoyClient::new(EnvoyMux::Legacy), &source);
//! pair.drive();
//! pair.expect([
//!     "> CDS [] v= n=",
//!     "< CDS v1 n1 [a]",
//!     "> EDS [a] v= n=",
//!     "< EDS v1 n2 [a]",
//!     "> ACK CDS n1",
//!     "> LDS [] v= n=",
//!     "< LDS v1 n3 [l]",
//!     "> ACK EDS n2",
//!     "> ACK LDS n3",
//! ]);
//!
//! // A cluster without endpoints warms until the client's fetch timeout.
//! source.put([fixture::cluster("b")]);
//! pair.drive();
//! assert_eq!(pair.client.warming_clusters().len(), 1);
//! pair.advance(Duration::from_secs(15));
//! assert!(pair.client.clusters().contains_key("b"));
//! ```
//!
//! The [conformance cases](conformance) test the rules of the protocol with any source or server.
//!
//! # Limitations
//! The simulation uses neither protobuf nor gRPC, so it tests neither encoding nor transport. The feature `testbed` adds a
//! control plane for external conformance harnesses, as a module and a binary.

mod client;
pub mod conformance;
pub mod fixture;
mod pair;
mod test_source;
#[cfg(feature = "testbed")]
pub mod testbed;
mod transcript;

pub use client::{Client, EnvoyClient, EnvoyMux, GrpcClient, PlainClient};
pub use pair::{Pair, Setup};
pub use test_source::TestSource;
pub use transcript::Transcript;
