//! The answers of a group to the questions of operators.

pub(super) mod holds;
pub(super) mod notices;
pub(super) mod placement;
pub(super) mod status;
