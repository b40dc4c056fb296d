use alloc::string::String;
use alloc::vec::Vec;

use portolan_core::Name;

/// The client's resources from an earlier stream, according to its first request for a type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum InitialVersions {
    Nothing,
    /// Delta: `initial_resource_versions`, which are stored with the delivered resources.
    Versions,
    /// SotW: `version_info`, the version of the last set that the client ACKed.
    Version(String),
    /// SotW: the client NACKed the response with this version, and applied all but these resources.
    Applied(String, Vec<Name>),
    /// The server cannot determine the resources.
    Unknown,
}
