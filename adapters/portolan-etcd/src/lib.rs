//! Follows keys in etcd as the model of a Portolan control plane.
//!
//! ```no_run
//! use std::net::SocketAddr;
//!
//! use portolan_etcd::{Entries, Etcd, EtcdSource};
//! use portolan_translator::{BoxError, Publisher};
//!
//! /// Each value is one address.
//! fn read(entries: &Entries) -> Result<Vec<SocketAddr>, BoxError> {
//!     let address = |value: &Vec<u8>| Ok(str::from_utf8(value)?.parse()?);
//!     entries.values().map(address).collect()
//! }
//!
//! # async fn start(publisher: &Publisher<Vec<SocketAddr>, String>) {
//! let etcd = Etcd::new(["http://etcd-0:2379", "http://etcd-1:2379", "http://etcd-2:2379"]);
//! let follower = publisher.follow("etcd", EtcdSource::new(&etcd, "/backends/", read));
//! follower.loaded().await;
//! # }
//! ```
//!
//! [`EtcdSource::for_table`] feeds a tracked translator instead, at the cost of the changed keys.
//!
//! With the feature `replicas`, several replicas share their clients. With `decisions`, they share rollbacks, rollouts and
//! quarantines. For TLS, enable a TLS feature of `etcd-client`. That crate needs `protoc` to compile.

mod connector;
#[cfg(feature = "decisions")]
mod decisions;
mod etcd;
#[cfg(any(feature = "decisions", feature = "replicas"))]
mod failover;
mod failure;
mod key_watch;
#[cfg(feature = "replicas")]
mod leased_key;
mod link;
mod member;
#[cfg(feature = "replicas")]
mod membership;
#[cfg(feature = "replicas")]
mod pages;
#[cfg(feature = "replicas")]
mod shared_page;
mod source;
#[cfg(feature = "decisions")]
mod swap;

#[cfg(feature = "decisions")]
pub use decisions::EtcdDecisions;
pub use etcd::Etcd;
#[cfg(feature = "replicas")]
pub use membership::Membership;
#[cfg(feature = "replicas")]
#[doc(hidden)]
pub use shared_page::SharedPage;
pub use source::{Entries, EtcdSource};
