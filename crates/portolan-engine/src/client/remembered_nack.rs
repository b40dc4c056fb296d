use alloc::collections::BTreeMap;

use portolan_core::{Name, Version};

/// The resources of a NACKed response that may be the invalid one. They count as NACKed even after a [false ACK](super::false_acks).
pub(crate) type RememberedNack = BTreeMap<Name, NackedVersion>;

/// One resource of a [`RememberedNack`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NackedVersion {
    pub(crate) version: Version,
    /// The client has received only this version since the NACK, so it would skip the version and ACK it.
    pub(crate) is_skipped: bool,
}

impl NackedVersion {
    pub(crate) fn skipped(version: Version) -> Self {
        Self {
            version,
            is_skipped: true,
        }
    }
}
