//! The recent changes of a group's virtual hosts and filter chains. A NACK names neither, so the culprit is the one that changed.
//!
//! For example, a node ACKs a route configuration of publication 4, and NACKs that of publication 6. If the log has only the host `shop`
//! for this resource in the publications 5 and 6, `shop` is the culprit. If it also has `mail`, the culprit is unknown.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use portolan_analysis::pieces::{Piece, PieceChange, Pieces};
use portolan_core::internal::{NoReferences, ValueId, lock};
use portolan_core::well_known::{LISTENER, ROUTE};
use portolan_core::{Generation, Name, Snapshot};

use super::contents::entry;
use crate::delivery_tracker::{Culprit, Window};
use crate::tracked::Key;

/// Beyond this, a NACK of older changes has a culprit only if its resource has a single piece. Otherwise the parts are withheld.
const MAX_CHANGES: usize = 1024;

/// A rollout and a quarantine give the nodes of a group only a few different snapshots.
const MAX_COMPARISONS: usize = 4;

/// The pieces of route configurations and listeners that one publication adds, changes or removes.
pub(crate) type Changes = Vec<(Piece, PieceChange)>;

#[derive(Default)]
pub(crate) struct PieceLog {
    entries: Mutex<Entries>,
    has_names: AtomicBool,
}

#[derive(Default)]
struct Entries {
    /// The added and changed pieces, which a node can NACK.
    changes: VecDeque<(Generation, (Piece, PieceChange))>,
    /// `changes` has all of them after this publication.
    complete_after: Generation,
    /// The newest removals. They have their own limit, so that a mass deletion displaces no change.
    removals: VecDeque<(Generation, (Piece, PieceChange))>,
    newest: Generation,
    /// The changes that the loop is writing to the cache. A node can NACK them before their generation is known.
    announced: Changes,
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

    /// Notes the changes of a publication that is about to reach the cache, in place of those announced before.
    pub(crate) fn announce(&self, changed: Changes) {
        lock(&self.entries).announced = changed;
    }

    /// Records a publication. `changed` is `None` if its changes are unknown.
    pub(crate) fn add(&self, generation: Generation, changed: Option<Changes>) {
        let mut log = lock(&self.entries);
        log.newest = generation;
        log.announced.clear();
        let Some(changed) = changed else {
            log.complete_after = generation;
            return;
        };
        for (piece, how) in changed {
            let list = match how {
                PieceChange::Removed => &mut log.removals,
                PieceChange::Added | PieceChange::Changed => &mut log.changes,
            };
            list.push_back((generation, (piece, how)));
        }
        let excess = log.removals.len().saturating_sub(MAX_CHANGES);
        log.removals.drain(..excess);
        while log.changes.len() > MAX_CHANGES
            && let Some((lost, _)) = log.changes.pop_front()
        {
            log.complete_after = log.complete_after.max(lost);
        }
        log.changes.shrink_to(2 * MAX_CHANGES);
        log.removals.shrink_to(2 * MAX_CHANGES);
    }

    /// The virtual host or filter chain because of which a node began to NACK a resource in this window.
    pub(crate) fn culprit(&self, resource: &Key, window: Window, model: &Snapshot) -> Culprit {
        let log = lock(&self.entries);
        // A node can answer a publication before the loop has logged it.
        let has_last_publication = window.through <= log.newest;
        let is_publishing = !log.announced.is_empty();
        let changed = log.members(resource, window, |how| how != PieceChange::Removed);
        let since = Window {
            after: Some(window.through),
            // The model can already be that of the announced publication.
            through: log.newest.next(),
        };
        let removed_since = log.members(resource, since, |how| how == PieceChange::Removed);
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
            suspects = removed_since.unwrap_or_default();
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
        let is_final =
            has_last_publication || (!is_publishing && member.is_some() && after.is_some());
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
    /// The names of the pieces of a resource that have a selected change in a window, with `None` for a change outside of its virtual hosts
    /// and filter chains. Returns `None` if the log does not reach back to the start of the window.
    fn members(
        &self,
        (url, name): &Key,
        window: Window,
        is_selected: fn(PieceChange) -> bool,
    ) -> Option<BTreeSet<Option<Name>>> {
        let after = window.after?;
        if after < self.complete_after {
            return None;
        }
        let mut changes = Vec::new();
        for (generation, change) in self.changes.iter().chain(&self.removals) {
            if after < *generation && *generation <= window.through {
                changes.push(change);
            }
        }
        if self.newest < window.through && after < window.through {
            changes.extend(&self.announced);
        }
        let mut members = BTreeSet::new();
        for (piece, how) in changes {
            if piece.type_url == *url && piece.name == *name && is_selected(*how) {
                members.insert(piece.member.clone());
            }
        }
        Some(members)
    }
}

#[cfg(test)]
mod tests {
    use portolan_analysis::pieces::PieceChange::{Added, Changed, Removed};
    use portolan_core::Resource;

    use super::*;

    fn generation(number: u64) -> Generation {
        (0..number).fold(Generation::default(), |generation, _| generation.next())
    }

    fn host(name: &str, how: PieceChange) -> (Piece, PieceChange) {
        (Piece::whole(&ROUTE, "r").with_member(name), how)
    }

    /// Asks with a model whose route configuration has only the virtual host `shop`.
    fn culprit(log: &PieceLog, after: Option<u64>, through: u64) -> Culprit {
        let routes = Resource::builder(ROUTE, "r", b"\x12\x06\x0a\x04shop".to_vec());
        let mut model = Snapshot::builder();
        model.insert(routes).unwrap();
        let window = Window {
            after: after.map(generation),
            through: generation(through),
        };
        log.culprit(&(ROUTE, "r".into()), window, &model.build())
    }

    #[test]
    fn the_only_host_is_not_blamed_for_a_version_that_had_a_second_one() {
        let log = PieceLog::default();
        log.add(
            generation(5),
            Some(vec![host("shop", Added), host("mail", Added)]),
        );
        log.announce(vec![host("mail", Removed)]);
        assert_eq!(culprit(&log, Some(4), 5).member, None);

        log.add(generation(6), Some(vec![host("mail", Removed)]));
        for after in [None, Some(4)] {
            assert_eq!(culprit(&log, after, 5).member, None);
            assert_eq!(culprit(&log, after, 6).member, Some("shop".into()));
        }
    }

    #[test]
    fn a_mass_deletion_does_not_hide_the_edit_beside_it() {
        let log = PieceLog::default();
        let mut changes = vec![host("mail", Changed)];
        changes.extend((0..2 * MAX_CHANGES).map(|number| host(&number.to_string(), Removed)));
        log.add(generation(5), Some(changes));
        assert_eq!(culprit(&log, Some(4), 5).member, Some("mail".into()));
    }

    #[test]
    fn a_nack_that_overtakes_the_log_is_not_blamed_on_the_edit_before() {
        let log = PieceLog::default();
        log.add(generation(5), Some(vec![host("blog", Changed)]));
        log.announce(vec![host("mail", Changed)]);

        assert_ne!(culprit(&log, Some(4), 6).member, Some("blog".into()));
        assert!(!culprit(&log, Some(4), 6).is_final);
        assert_eq!(culprit(&log, Some(5), 6).member, Some("mail".into()));
        assert_eq!(culprit(&log, Some(4), 5).member, Some("blog".into()));
    }
}
