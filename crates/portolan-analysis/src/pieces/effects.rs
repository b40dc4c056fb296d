//! The backends that a change affects. Finding them reads each changed resource, so streams share the result.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use portolan_core::{Diff, References, TypeUrl, ValueId};

use super::{DECIDING, Piece, Pieces};

/// For each cluster and assignment, the changed resources that affect it. It contains only names, and so keeps no version alive.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// Groups of changed resources with a common effect. The maps have positions in this list.
    pub(super) causes: Vec<Vec<Piece>>,
    /// The backend is below a changed piece.
    pub(super) below: BTreeMap<Piece, Vec<usize>>,
    /// A filter above a changed piece calls the backend.
    pub(super) above: BTreeMap<Piece, Vec<usize>>,
    /// The changed resources that affect a route which chooses its cluster at run time.
    pub(super) anywhere: BTreeSet<Piece>,
}

/// All inputs of the effects.
struct Inputs {
    /// The sets of both snapshots. Endpoints count too, because they can lead to an internal listener.
    sets: [Vec<(TypeUrl, ValueId)>; 2],
    /// Two servers with one cache can read a member differently. No other reader gets this address while the weak pointer exists.
    reader: Weak<dyn References>,
}

impl PartialEq for Inputs {
    fn eq(&self, other: &Self) -> bool {
        self.sets == other.sets && self.reader.ptr_eq(&other.reader)
    }
}

impl Pieces<'_> {
    /// Returns the result of this type that another caller has stored, or else that of `find`.
    pub(super) fn stored_effects<T: Send + Sync + 'static>(
        &self,
        find: impl FnOnce() -> T,
    ) -> Arc<T> {
        if let Some(reader) = &self.shared_reader
            && let Some(diff) = self.first_deciding_diff()
        {
            let sets = self.sides.map(|snapshot| {
                Vec::from_iter(snapshot.sets().map(|(url, set)| (url.clone(), set.id())))
            });
            let reader = Arc::downgrade(reader);
            return diff.stored(Inputs { sets, reader }, find);
        }
        Arc::new(find())
    }

    fn first_deciding_diff(&self) -> Option<Arc<Diff>> {
        let mut diffs = DECIDING.iter().map(|url| self.diff(url));
        diffs.find(|diff| !diff.is_empty())
    }
}
