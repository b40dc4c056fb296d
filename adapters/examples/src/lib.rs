//! Control planes on etcd and Kubernetes, and the servers and clients to try them on one machine.

#![expect(clippy::exhaustive_structs, reason = "not a library")]

pub mod gateway;
pub mod local;
pub mod replica;
pub mod services;
