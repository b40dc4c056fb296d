//! The recent changes of a group's virtual hosts and filter chains. A NACK names neither, so the culprit is the one that changed.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use portolan_core::internal::lock;
use portolan_core::well_known::{LISTENER, ROUTE};
use portolan_core::{Generation, NoReferences, Snapshot, ValueId};
use portolan_references::pieces::{Piece, Pieces};

use super::Key;
use super::contents::entry;
use crate::delivery_tracker::{Culprit, Window};

const MAX_CHANGES: usize = 1024;

/// A rollout and a quarantine give the nodes of a group only a few different snapshots.
const MAX_COMPARISONS: usize = 4;

#[derive(Default)]
pub(super) struct PieceLog {
    entries: Mutex<Entries>,
    has_names: AtomicBool,
}

#[derive(Default)]
struct Entries {
    changes: VecDeque<(Generation, Piece)>,
    /// The log has all changes after this publication.
    complete_after: Generation,
    newest: Generation,
    comparisons: VecDeque<([ValueId; 2], Arc<BTreeSet<Piece>>)>,
}

impl PieceLog {
    /// Whether a part has ever named a piece. Only then is the log of use, and a status hides the texts of other parts.
    pub(super) fn has_names(&self) -> bool {
        self.has_names.load(Ordering::Relaxed)
    }

    pub(super) fn note_names(&self) {
        self.has_names.store(true, Ordering::Relaxed);
    }

    /// Records a publication. `changed` is `None` if its changes are unknown.
    pub(super) fn add(&self, generation: Generation, changed: Option<Vec<Piece>>) {
        let mut log = lock(&self.entries);
        log.newest = generation;
        let Some(changed) = changed.filter(|changed| changed.len() <= MAX_CHANGES) else {
            return log.complete_after = generation;
        };
        (log.changes).extend(changed.into_iter().map(|piece| (generation, piece)));
        while log.changes.len() > MAX_CHANGES
            && let Some((lost, _)) = log.changes.pop_front()
        {
            log.complete_after = log.complete_after.max(lost);
        }
    }

    /// The member of a resource because of which a node began to reject it in this window.
    pub(super) fn culprit(&self, resource: &Key, window: Window, model: &Snapshot) -> Culprit {
        let log = lock(&self.entries);
        let is_final = window.through <= log.newest;
        let is_known = window
            .after
            .is_some_and(|after| log.complete_after <= after);
        let is_inside = |at: &Generation| Some(*at) > window.after && *at <= window.through;
        let changes = log.changes.iter().filter(|(at, piece)| {
            is_known
                && is_inside(at)
                && (&piece.type_url, &piece.name) == (&resource.0, &resource.1)
        });
        let mut suspects = BTreeSet::from_iter(changes.map(|(_, piece)| piece.member.clone()));
        drop(log);
        // Without a change, the node has subscribed to the resource only now.
        let after = window.after.filter(|_| !is_known || !suspects.is_empty());
        if suspects.len() != 1 {
            let members = entry(model, resource)
                .map(Piece::members)
                .unwrap_or_default();
            suspects = members.into_iter().map(|piece| piece.member).collect();
        }
        let member = suspects
            .pop_first()
            .flatten()
            .filter(|_| suspects.is_empty());
        let is_final = is_final || (member.is_some() && after.is_some());
        Culprit {
            member,
            after,
            is_final,
        }
    }

    /// The virtual hosts and filter chains that differ between two snapshots. The status of each part needs the same comparison.
    pub(super) fn differing(&self, served: &Snapshot, model: &Snapshot) -> Arc<BTreeSet<Piece>> {
        let ids = [served.id(), model.id()];
        if let Some((_, known)) = lock(&self.entries)
            .comparisons
            .iter()
            .find(|it| it.0 == ids)
        {
            return Arc::clone(known);
        }
        let references = NoReferences::default();
        let change = Pieces::new(served, model, &references);
        let all = [ROUTE, LISTENER].map(|url| change.changed(&url)).concat();
        let differing = Arc::new(all.into_iter().map(|(piece, _)| piece).collect());
        let comparisons = &mut lock(&self.entries).comparisons;
        comparisons.truncate(MAX_COMPARISONS - 1);
        comparisons.push_front((ids, Arc::clone(&differing)));
        differing
    }
}
