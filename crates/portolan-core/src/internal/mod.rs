//! Helpers that the crates of Portolan share. They are not part of the API, and can change in each release.

pub mod protobuf;
