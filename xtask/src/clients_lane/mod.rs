//! The gates of the `clients` lane, with the longer nightly runs of their programs.

pub(crate) mod day;
pub(crate) mod first_contact;
pub(crate) mod grpc;
pub(crate) mod interop;
pub(crate) mod test_envoy;
pub(crate) mod traffic;
