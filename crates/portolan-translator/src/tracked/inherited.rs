//! Keeps the stored virtual hosts and filter chains of failed parts, if the guard denies their deletion.
//!
//! A restart loses the last good results, so the caller leaves out each invalid host at once. The guard cannot tell that from an
//! incomplete model. Keeping these pieces is right in both cases, and lets the changes of the other tenants pass.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::{LISTENER, ROUTE};
use portolan_core::{References, Snapshot};
use portolan_references::pieces::{PieceChange, Pieces};

use super::assembly::Assembly;
use super::contents::entry;

impl Assembly {
    /// Holds the pieces that `denied` removes, if a failed part names them and they are older than this assembly. Returns whether
    /// one of them is new.
    pub(crate) fn keep_inherited(
        &mut self,
        previous: &Snapshot,
        denied: &Snapshot,
        references: &dyn References,
    ) -> bool {
        let mut errors = BTreeMap::new();
        for run in self.troubled().map(|member| &member.run) {
            let names = run.names.iter().cloned();
            errors.extend(names.filter_map(|name| Some((name, run.error()?.clone()))));
        }
        if errors.is_empty() {
            return false;
        }
        let change = Pieces::new(previous, denied, references);
        let changed = [ROUTE, LISTENER].map(|url| change.changed(&url)).concat();
        let (mut kept, mut leaving) = (BTreeMap::new(), BTreeSet::new());
        for (piece, how) in changed {
            let (Some(name), PieceChange::Removed) = (&piece.member, how) else {
                continue;
            };
            let is_inherited = (self.inherited.as_ref()).is_none_or(|it| it.contains(&piece));
            match errors.get(&(piece.type_url.clone(), name.clone())) {
                Some(error) if is_inherited => _ = kept.insert(piece, error.clone()),
                // A removed resource can only be kept whole, which would also keep this member.
                _ if entry(denied, &piece.key()).is_none() => _ = leaving.insert(piece.key()),
                _ => {}
            }
        }
        kept.retain(|piece, _| !leaving.contains(&piece.key()) && !self.kept.contains_key(piece));
        if kept.is_empty() {
            return false;
        }
        self.kept.append(&mut kept);
        self.holds = None;
        true
    }
}
