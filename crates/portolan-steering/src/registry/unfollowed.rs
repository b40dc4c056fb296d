//! The records of the groups that this replica does not follow, as the reader in `recorded` has last read them.

use std::collections::BTreeMap;

use crate::configuration::ConfigId;
use crate::decisions::Decisions;

/// Only the reader changes `records`, so they are empty until it runs.
#[derive(Debug, Default)]
pub(super) struct Unfollowed {
    pub(super) reader: Reader,
    /// They lag behind the listing by up to one round of the reader. An entry stays as it is once its group is followed.
    pub(super) records: BTreeMap<String, ReadRecord>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Reader {
    #[default]
    NotStarted,
    Running,
}

#[derive(Debug)]
pub(super) struct ReadRecord {
    pub(super) revision: u64,
    pub(super) decisions: Decisions,
}

impl ReadRecord {
    /// The CLI starts to serve the shared files to such a group. A wrong `false` only delays that, but a wrong `true` can roll them out.
    pub(super) fn has_had(&self, model: ConfigId) -> bool {
        self.decisions.model == Some(model) || self.decisions.history.has_had(model)
    }
}
