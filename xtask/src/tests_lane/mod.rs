//! The gates of the `tests` lane, and their quick subset.

pub(crate) mod conformance;
pub(crate) mod quick;
pub(crate) mod test;
pub(crate) mod unbuilt_tests;
