//! The testbed on the wire: the adapter, the xDS services, and the binary.

mod binary;
mod client;
mod contract;
mod refusals;
mod served;

/// The client of the adapter, generated from the same schema.
#[path = "../../../../../crates/portolan-testkit/src/testbed/generated/adapter.rs"]
#[rustfmt::skip]
#[allow(dead_code, missing_docs, unreachable_pub, unused_qualifications, clippy::all, clippy::exhaustive_structs, clippy::too_many_lines, clippy::use_self, reason = "generated as is")]
mod generated;
