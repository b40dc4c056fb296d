//! The recent changes of a group's virtual hosts and filter chains. A NACK names neither, so the culprit is the one that changed.
//!
//! For example, a node ACKs a route configuration of publication 4, and NACKs that of publication 6. If the log has only the host `shop`
//! for this resource in the publications 5 and 6, `shop` is the culprit. If it also has `mail`, the culprit is unknown.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use portolan_analysis::pieces::{Piece, Pieces};
use portolan_core::internal::lock;
use portolan_core::well_known::{LISTENER, ROUTE};
use portolan_core::{Generation, Name, NoReferences, Snapshot, ValueId};

use super::contents::entry;
use crate::delivery_tracker::{Culprit, Window};
use crate::tracked::Key;

const MAX_CHANGES: usize = 1024;

/// A rollout and a quarantine give the nodes of a group only a few different snapshots.
const MAX_COMPARISONS: usize = 4;

#[derive(Default)]
pub(crate) struct PieceLog {
    entries: Mutex<Entries>,
    has_names: AtomicBool,
}

#[derive(Default)]
struct Entries {
    changes: VecDeque<(Generation, Piece)>,
    /// The log has all changes after this publication.
    complete_after: Generation,
    newest: Generation,
    /// The last results of [`PieceLog::differing`] by the ids of both snapshots, the newest first.
    comparisons: VecDeque<([ValueId; 2], Arc<BTreeSet<Piece>>)>,
}

impl PieceLog {
    /// Whether a part has ever named a piece. Only then is the log of use, and a status hides the texts of other parts.
    pub(crate) fn has_names(&self) -> bool {
        self.has_names.load(Ordering::Relaxed)
    }

    pub(crate) fn note_names(&self) {
        self.has_names.store(true, Ordering::Relaxed);
    }

    /// Records a publication. `changed` is `None` if its changes are unknown.
    pub(crate) fn add(&self, generation: Generation, changed: Option<Vec<Piece>>) {
        let mut log = lock(&self.entries);
        log.newest = generation;
        let changed = match changed {
            Some(changed) if changed.len() <= MAX_CHANGES => changed,
            _ => {
                log.complete_after = generation;
                return;
            }
        };
        for piece in changed {
            log.changes.push_back((generation, piece));
        }
        while log.changes.len() > MAX_CHANGES
            && let Some((lost, _)) = log.changes.pop_front()
        {
            log.complete_after = log.complete_after.max(lost);
        }
    }

    /// The virtual host or filter chain because of which a node began to NACK a resource in this window.
    pub(crate) fn culprit(&self, resource: &Key, window: Window, model: &Snapshot) -> Culprit {
        let log = lock(&self.entries);
        // A node can answer a publication before the loop has logged it.
        let has_last_publication = window.through <= log.newest;
        let changed = log.changed_in(resource, window);
        let since = Window {
            after: Some(window.through),
            through: log.newest,
        };
        let changed_since = log.changed_in(resource, since);
        drop(log);

        let after = match &changed {
            // Without a change, the node has subscribed to the resource only now.
            Some(changed) if changed.is_empty() => None,
            _ => window.after,
        };
        let mut suspects = changed.unwrap_or_default();
        if suspects.len() != 1 {
            // The log names no single piece, but the resource may have only one. The NACKed version also had those that the model has
            // lost since.
            suspects = changed_since.unwrap_or_default();
            if let Some(resource) = entry(model, resource) {
                suspects.extend(
                    Piece::members(resource)
                        .into_iter()
                        .map(|piece| piece.member),
                );
            }
        }
        // A guess among several pieces would show the values of one tenant to another.
        let member = if suspects.len() == 1 {
            suspects.pop_first().flatten()
        } else {
            None
        };
        let is_final = has_last_publication || (member.is_some() && after.is_some());
        Culprit {
            member,
            after,
            is_final,
        }
    }

    /// The virtual hosts and filter chains that differ between two snapshots. The status of each part needs the same comparison.
    pub(crate) fn differing(&self, served: &Snapshot, model: &Snapshot) -> Arc<BTreeSet<Piece>> {
        let ids = [served.id(), model.id()];
        for (compared, differing) in &lock(&self.entries).comparisons {
            if *compared == ids {
                return Arc::clone(differing);
            }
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

impl Entries {
    /// The names of the pieces of a resource that changed in a window, with `None` for a change outside of its virtual hosts and filter
    /// chains. Returns `None` if the log does not reach back to the start of the window.
    fn changed_in(&self, (url, name): &Key, window: Window) -> Option<BTreeSet<Option<Name>>> {
        let after = window.after?;
        if after < self.complete_after {
            return None;
        }
        let mut changed = BTreeSet::new();
        for (generation, piece) in &self.changes {
            let is_in_window = after < *generation && *generation <= window.through;
            if is_in_window && piece.type_url == *url && piece.name == *name {
                changed.insert(piece.member.clone());
            }
        }
        Some(changed)
    }
}

#[cfg(test)]
mod tests {
    use portolan_core::Resource;

    use super::*;

    fn generation(number: u64) -> Generation {
        (0..number).fold(Generation::default(), |generation, _| generation.next())
    }

    #[test]
    fn the_only_host_is_not_blamed_for_a_version_that_had_a_second_one() {
        // A route configuration whose only virtual host has the name `shop`.
        let routes = Resource::builder(ROUTE, "r", b"\x12\x06\x0a\x04shop".to_vec());
        let mut model = Snapshot::builder();
        model.insert(routes).unwrap();
        let model = model.build();
        let host = |name: &str| Piece::whole(&ROUTE, "r").with_member(name);
        let log = PieceLog::default();
        log.add(generation(5), Some(vec![host("shop"), host("mail")]));
        // This publication deletes `mail` again.
        log.add(generation(6), Some(vec![host("mail")]));

        for after in [None, Some(generation(4))] {
            let culprit = |through| {
                let through = generation(through);
                let window = Window { after, through };
                log.culprit(&(ROUTE, "r".into()), window, &model).member
            };
            assert_eq!(culprit(5), None);
            assert_eq!(culprit(6), Some("shop".into()));
        }
    }
}
