//! The part that one group plays in the decisions of the [fleet](crate::fleet).

pub(super) mod following;
pub(super) mod membership;
pub(super) mod summary;
