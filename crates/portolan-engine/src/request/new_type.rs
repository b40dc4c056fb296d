use crate::transition::InitialVersions;

/// The place of a type after its first request, and the resources that the client has of it. The planner's transition starts from these.
pub(super) type NewType = (usize, InitialVersions);
