//! Caches of a given size and streams with all of their resources, to measure the cost of a change or request.
//!
//! The benchmarks count instructions and bytes instead of time, so that each run has the same result.

mod client;
mod clusters;
mod collection;
mod gateway;
#[cfg(test)]
mod heap_tests;
mod linear;
mod mux;
mod sparse;
mod stream;

pub use client::{Client, Wants};
pub use clusters::{Clusters, cluster};
pub use collection::Collection;
pub use gateway::{Gateway, Layout, Service};
pub use linear::Linear;
pub use mux::Mux;
pub use sparse::Sparse;
pub use stream::Stream;
