//! The changes that the loop has not read yet, without the model itself.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use portolan_core::GroupKey;

use crate::debounce::Lane;
use crate::translator::AnyDetail;
use crate::{Change, DeletionId, Revision};

/// The newest revision of each kind of change. The schedule never resets one: it compares each with the revision that a group has published
/// or attempted.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Revisions {
    /// The newest change of any kind.
    pub(crate) newest: Revision,
    /// The newest change without a detail, by lane.
    pub(crate) without_detail: [Revision; Lane::ALL.len()],
    /// The newest change that allows a mass deletion.
    pub(crate) mass_deletion: Revision,
    /// The newest urgent change.
    pub(crate) urgent: Revision,
    /// The newest confirmation of a deletion.
    pub(crate) confirmed: Option<(Revision, DeletionId)>,
}

impl Revisions {
    fn note<G>(&mut self, change: &Change<G>, revision: Revision) {
        self.newest = revision;
        if change.detail.is_none() {
            self.note_without_detail(change.lane, revision);
        }
        if change.mass_deletion {
            self.mass_deletion = revision;
        }
        if change.urgent {
            self.urgent = revision;
        }
    }

    pub(crate) fn note_without_detail(&mut self, lane: Lane, revision: Revision) {
        self.newest = self.newest.max(revision);
        let without_detail = &mut self.without_detail[lane as usize];
        *without_detail = (*without_detail).max(revision);
    }

    /// Combines the revisions of changes to all groups with those of changes to one group.
    pub(crate) fn and(self, other: Self) -> Self {
        let [config, endpoints] = Lane::ALL.map(|lane| lane as usize);
        Self {
            newest: self.newest.max(other.newest),
            without_detail: [
                self.without_detail[config].max(other.without_detail[config]),
                self.without_detail[endpoints].max(other.without_detail[endpoints]),
            ],
            mass_deletion: self.mass_deletion.max(other.mass_deletion),
            urgent: self.urgent.max(other.urgent),
            confirmed: self.confirmed.max(other.confirmed),
        }
    }
}

/// The detail of one change.
#[derive(Clone, Debug)]
pub(crate) struct Detail {
    pub(crate) revision: Revision,
    pub(crate) lane: Lane,
    pub(crate) value: Arc<AnyDetail>,
}

/// The changes since the loop last read them.
///
/// Its size is bounded: changes without details only update revisions, and the number of details is limited.
#[derive(Debug)]
pub(crate) struct PendingChanges<G> {
    /// The newest change of each lane. It only starts the debounce; `all_groups` and `by_group` decide which groups are translated.
    pub(crate) lanes: [Revision; Lane::ALL.len()],
    /// Whether a caller awaits one of the changes.
    pub(crate) is_awaited: bool,
    pub(crate) all_groups: Revisions,
    pub(crate) by_group: HashMap<G, Revisions>,
    /// In the order of the updates, with the affected groups; `None` for all groups.
    pub(crate) details: Vec<(Option<BTreeSet<G>>, Detail)>,
}

impl<G: GroupKey> PendingChanges<G> {
    pub(crate) fn new() -> Self {
        Self {
            lanes: [Revision::NONE; Lane::ALL.len()],
            is_awaited: false,
            all_groups: Revisions {
                newest: Revision::NONE,
                without_detail: [Revision::NONE; Lane::ALL.len()],
                mass_deletion: Revision::NONE,
                urgent: Revision::NONE,
                confirmed: None,
            },
            by_group: HashMap::new(),
            details: Vec::new(),
        }
    }

    /// Adds a change. If there are more than `limit` details, all of them are dropped, and the affected groups are
    /// translated in full.
    pub(crate) fn add(&mut self, change: Change<G>, revision: Revision, limit: usize) {
        self.lanes[change.lane as usize] = revision;
        self.is_awaited |= change.awaited;
        match &change.groups {
            None => self.all_groups.note(&change, revision),
            Some(groups) => {
                for group in groups {
                    let revisions = self.by_group.entry(group.clone()).or_default();
                    revisions.note(&change, revision);
                }
            }
        }
        if let Some(value) = change.detail {
            let lane = change.lane;
            let detail = Detail {
                revision,
                lane,
                value,
            };
            self.details.push((change.groups, detail));
        }
        if self.details.len() > limit {
            self.drop_details();
        }
    }

    /// Replaces changes of all groups by a change of these. An urgent change and a permission for a mass deletion still apply to
    /// all groups, and groups that a change names stay affected.
    pub(crate) fn limit_to(
        &mut self,
        groups: impl Iterator<Item = G>,
        lane: Lane,
        revision: Revision,
    ) {
        self.details.clear();
        if self.all_groups.urgent.max(self.all_groups.mass_deletion) == Revision::NONE {
            self.all_groups = Revisions::default();
        }
        self.lanes[lane as usize] = revision;
        for group in groups {
            let revisions = self.by_group.entry(group).or_default();
            revisions.note_without_detail(lane, revision);
        }
    }

    pub(crate) fn is_urgent(&self) -> bool {
        let mut all = self.by_group.values().chain([&self.all_groups]);
        all.any(|revisions| revisions.urgent > Revision::NONE)
    }

    /// Adds a change that only confirms a deletion of one group.
    pub(crate) fn confirm(&mut self, group: &G, id: DeletionId, revision: Revision) {
        self.add(
            Change::config().in_groups([group.clone()]),
            revision,
            usize::MAX,
        );
        self.by_group.entry(group.clone()).or_default().confirmed = Some((revision, id));
    }

    fn drop_details(&mut self) {
        for (groups, detail) in self.details.drain(..) {
            let lane = detail.lane;
            let revision = detail.revision;
            match groups {
                None => self.all_groups.note_without_detail(lane, revision),
                Some(groups) => {
                    for group in groups {
                        let revisions = self.by_group.entry(group).or_default();
                        revisions.note_without_detail(lane, revision);
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn revision(number: u64) -> Revision {
        (0..number).fold(Revision::NONE, |revision, _| revision.next())
    }

    #[test]
    fn changes_without_details_use_one_entry_per_group() {
        let mut pending_changes = PendingChanges::new();
        for number in 1..100 {
            let group = if number % 2 == 0 { "a" } else { "b" };
            pending_changes.add(Change::config().in_groups([group]), revision(number), 10);
        }
        assert_eq!(pending_changes.by_group.len(), 2);
        assert_eq!(pending_changes.by_group["a"].newest, revision(98));
        assert_eq!(pending_changes.all_groups.newest, Revision::NONE);
    }

    #[test]
    fn a_change_with_a_detail_does_not_count_as_one_without() {
        let mut pending_changes = PendingChanges::new();
        pending_changes.add(Change::<&str>::config().with_detail(7), revision(1), 10);
        assert_eq!(pending_changes.all_groups.newest, revision(1));
        assert_eq!(
            pending_changes.all_groups.without_detail,
            [Revision::NONE; 2]
        );
        assert_eq!(pending_changes.details[0].1.value.downcast_ref(), Some(&7));
    }

    #[test]
    fn exceeding_the_limit_drops_all_details() {
        let mut pending_changes = PendingChanges::new();
        let endpoints = |number: u64| Change::endpoints().with_detail(number);
        pending_changes.add(endpoints(1), revision(1), 2);
        for number in 2..=3 {
            let change = endpoints(number).in_groups(["a"]);
            pending_changes.add(change, revision(number), 2);
        }
        assert!(pending_changes.details.is_empty());
        for (revisions, newest) in [
            (pending_changes.all_groups, 1),
            (pending_changes.by_group["a"], 3),
        ] {
            assert_eq!(
                revisions.without_detail[Lane::Endpoints as usize],
                revision(newest)
            );
            assert_eq!(
                revisions.without_detail[Lane::Config as usize],
                Revision::NONE
            );
        }
    }

    #[test]
    fn a_mass_deletion_is_allowed_only_for_affected_groups() {
        let mut pending_changes = PendingChanges::new();
        let change = Change::config().in_groups(["a"]).allow_mass_deletion();
        pending_changes.add(change, revision(1), 10);
        pending_changes.add(Change::config(), revision(2), 10);
        assert_eq!(pending_changes.by_group["a"].mass_deletion, revision(1));
        assert_eq!(pending_changes.all_groups.mass_deletion, Revision::NONE);
    }
}
