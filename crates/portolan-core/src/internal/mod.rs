//! Helpers that the crates of Portolan share. They are not part of the API, and can change in each release.

mod locks;
mod panics;
pub mod protobuf;
pub mod text;

pub use locks::{lock, unpoisoned};
pub use panics::{catch_panic, panic_message};
