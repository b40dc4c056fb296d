//! Helpers that the crates of Portolan share. They are not part of the API, and can change in each release.

mod configuration;
mod hosts;
mod locks;
pub mod nack_text;
mod panics;
pub mod protobuf;
mod reported_versions;
pub mod text;

pub use configuration::{CONFIGURATION, DECIDING};
pub use hosts::split_at_hosts;
pub use locks::{lock, unpoisoned};
pub use panics::{catch_panic, panic_message};
pub use reported_versions::ReportedVersions;
