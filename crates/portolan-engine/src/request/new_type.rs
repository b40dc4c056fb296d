use crate::transition::InitialVersions;

/// The place of a type after its first request, and the resources that the client has of it.
pub(super) type NewType = (usize, InitialVersions);
