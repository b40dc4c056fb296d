use std::collections::{BTreeMap, BTreeSet};

use portolan_core::{Name, Snapshot, TypeUrl};

/// A client has answered all responses. The lists contain steered types.
#[derive(Clone, Debug)]
pub(super) struct Answer {
    pub(super) permitted: Snapshot,
    pub(super) nacked: Vec<TypeUrl>,
    /// The NACKed resources. For clusters and listeners, these are all of a NACKed response.
    pub(super) rejected: BTreeMap<TypeUrl, BTreeSet<Name>>,
    /// The types with updates that a transition delays.
    pub(super) delayed: Vec<TypeUrl>,
}

impl Answer {
    /// The first type that the client NACKed in the version that it should get.
    pub(super) fn first_nacked(&self) -> Option<&TypeUrl> {
        self.nacked.iter().find(|url| !self.delayed.contains(url))
    }

    /// Whether the client NACKed a resource. If the session names none of a NACKed type, each one counts.
    pub(super) fn rejects(&self, url: &TypeUrl, name: &str) -> bool {
        self.nacked.contains(url) && self.rejected.get(url).is_none_or(|it| it.contains(name))
    }
}
