//! Chooses the one reader of references for the loop and its checks. A resource stores the result of its first reader, and the
//! loop reads before the server.

use std::sync::Arc;

use portolan_analysis::pieces::ReadMode;
use portolan_core::References;

use crate::consistency::Consistency;

/// The reader of the server that gets the snapshots of a loop.
#[derive(Debug, Default)]
pub(crate) struct ReaderOfReferences {
    /// `None` for a loop outside of a control plane.
    pub(crate) reader: Option<Arc<dyn References>>,
    /// Whether the user has set it. Otherwise the reader of the checks takes its place.
    pub(crate) is_users: bool,
}

impl ReaderOfReferences {
    /// Makes this and the reader of the checks the same.
    pub(crate) fn shared_with<G>(mut self, checks: &mut Consistency<G>) -> Self {
        if let Some(reader) = &mut self.reader {
            checks.share_reader(reader, self.is_users);
        }
        self
    }

    pub(crate) fn get(&self) -> ReadMode<'_> {
        match &self.reader {
            Some(reader) => ReadMode::Stored(&**reader),
            None => ReadMode::Unstored,
        }
    }
}
