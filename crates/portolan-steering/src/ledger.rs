use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Deserializer, Serialize};

use crate::config::ConfigId;
use crate::decisions::{Change, Decisions};
use crate::event::Event;
use crate::quarantine::QuarantineChange;
use crate::rollout::RolloutChange;

/// With more pending changes than this, the store has been unreachable for a while.
const BACKLOG: usize = 64;
/// A record expires a day after its last write. Older knowledge therefore cannot distinguish a loss from a rollback that other replicas
/// released long ago.
const MAX_AGE: Duration = Duration::from_secs(23 * 3600);

/// The decisions of a group on one replica.
///
/// The replica obeys its own changes before they are stored, so an outage of the store delays no rollback.
///
/// Invariant: `decisions` is the stored state after the [anticipated](Self::anticipates) pending changes, in their order. A change
/// leaves `pending` when the store has taken it, and not before, so a conflict only repeats it on a newer state.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct GroupLedger {
    /// The stored decisions after the pending changes.
    decisions: Decisions,
    #[serde(deserialize_with = "known_changes")]
    pending: Vec<(Change, SystemTime)>,
    /// The stored decisions, unless they are equal to `decisions`.
    #[serde(default)]
    stored: Option<Decisions>,
    /// The time of the last known write of the record.
    #[serde(default)]
    written: Option<SystemTime>,
    /// Whether the group has no record, so that `decisions` follow from the fleet and from this replica alone.
    #[serde(default)]
    is_local: bool,
    /// The number of pending changes from an earlier process.
    #[serde(skip)]
    inherited: usize,
    /// Whether the store fails, and no other replica depends on it.
    #[serde(skip)]
    is_alone: bool,
}

/// The next decisions for the store.
#[derive(Debug)]
pub(crate) struct Proposal {
    pub(crate) decisions: Decisions,
    pub(crate) events: Vec<Event>,
    /// Whether the group stays without a record.
    pub(crate) is_local: bool,
    /// The number of pending changes that it includes.
    count: usize,
}

impl GroupLedger {
    pub(crate) fn decisions(&self) -> &Decisions {
        &self.decisions
    }

    /// The changes that are not stored yet.
    pub(crate) fn pending(&self) -> &[(Change, SystemTime)] {
        &self.pending
    }

    pub(crate) fn written(&self) -> Option<SystemTime> {
        self.written
    }

    pub(crate) fn is_alone(&self) -> bool {
        self.is_alone
    }

    pub(crate) fn is_local(&self) -> bool {
        self.is_local
    }

    /// Whether the decisions include all pending changes.
    pub(crate) fn is_current(&self) -> bool {
        self.pending
            .iter()
            .all(|(change, _)| self.anticipates(change))
    }

    pub(crate) fn set_alone(&mut self, is_alone: bool) {
        if std::mem::replace(&mut self.is_alone, is_alone) != is_alone {
            self.replay(self.base().clone());
        }
    }

    pub(crate) fn push(&mut self, change: Change, at: SystemTime) {
        // Clients cause these changes, and repeat them after their next NACK.
        let is_vote = matches!(
            change,
            Change::Quarantine(QuarantineChange::Vote(_) | QuarantineChange::Acked(..))
        );
        if is_vote && self.pending.len() > BACKLOG {
            return;
        }
        self.stored.get_or_insert_with(|| self.decisions.clone());
        if self.anticipates(&change) {
            self.decisions.apply(&change, at);
        }
        self.pending.push((change, at));
    }

    /// The store has these decisions, or no record. Returns whether it has lost newer ones, which the next proposal then restores.
    pub(crate) fn read(
        &mut self,
        stored: Option<&Decisions>,
        written: SystemTime,
        now: SystemTime,
    ) -> bool {
        let is_recent = |at: SystemTime| now.duration_since(at).unwrap_or_default() < MAX_AGE;
        let known = self.base();
        // A record replaces local decisions, because all replicas must obey the same ones. A record that knows less does not.
        let stays_local = self.is_local && stored.is_none_or(|stored| known.outrank(stored));
        let none = Decisions::default();
        let stored = stored.unwrap_or(&none);
        // An emptied or restored store must not end a rollback, so the replica keeps its newer decisions.
        let is_lost = !self.is_local
            && known.outdates(stored)
            && self
                .written
                .or_else(|| known.decided())
                .is_some_and(is_recent);
        let base = if is_lost || stays_local {
            known
        } else {
            stored
        }
        .clone();
        self.is_local = stays_local;
        if !is_lost {
            self.written = Some(written);
        }
        // A command of an earlier process may be stored already, or other replicas may have decided otherwise since.
        let own = self
            .pending
            .split_off(std::mem::take(&mut self.inherited).min(self.pending.len()));
        self.pending.retain(|(change, at)| {
            matches!(change, Change::Model(_)) || (base.decided() < Some(*at) && is_recent(*at))
        });
        self.pending.extend(own);
        self.replay(base);
        is_lost
    }

    /// Applies the first `count` pending changes to the stored decisions.
    pub(crate) fn propose(&self, count: usize) -> Proposal {
        let mut decisions = self.base().clone();
        let changes = self.pending[..count].iter();
        let events = changes
            .flat_map(|(change, at)| decisions.apply(change, *at))
            .collect();
        Proposal {
            decisions,
            events,
            is_local: false,
            count,
        }
    }

    /// The store has taken a proposal, or else the proposal is final without a record.
    pub(crate) fn accepted(&mut self, proposal: Proposal, written: SystemTime) {
        self.is_local = proposal.is_local;
        self.pending.drain(..proposal.count);
        self.written = Some(written);
        self.replay(proposal.decisions);
    }

    /// Shortens a backlog. Must not be called while a proposal is being stored.
    pub(crate) fn compact(&mut self, now: SystemTime) {
        if self.pending.len() <= BACKLOG {
            return;
        }
        self.inherited = 0;
        if self.is_alone {
            // The store then seems to have lost the result, and gets it as a whole. A model can change it without an event.
            let is_model = |(change, _): &(Change, _)| matches!(change, Change::Model(_));
            self.pending = Vec::from_iter(
                std::mem::take(&mut self.pending)
                    .into_iter()
                    .rfind(is_model),
            );
            (self.stored, self.written) = (Some(self.decisions.clone()), Some(now));
        }
        self.pending
            .dedup_by(|later, earlier| match (&later.0, &mut earlier.0) {
                (Change::Model(later), Change::Model(earlier)) => {
                    earlier.id = later.id;
                    true
                }
                _ => false,
            });
    }

    /// Drops the reports and votes of an earlier process. Its models, commands and verdicts remain.
    pub(crate) fn restarted(&mut self) {
        self.pending.retain(|(change, _)| {
            matches!(
                change.bare(),
                Change::Model(_)
                    | Change::Enter(_)
                    | Change::FleetRollback { .. }
                    | Change::Rollback { .. }
                    | Change::Release(_)
                    | Change::Rollout(
                        _,
                        RolloutChange::Complete
                            | RolloutChange::Answer(..)
                            | RolloutChange::Conclude
                            | RolloutChange::Fail(_)
                            | RolloutChange::FailShared(..)
                    )
            )
        });
        self.inherited = self.pending.len();
    }

    /// The configurations that the decisions need now, or may need after the pending changes.
    pub(crate) fn configs(&self) -> BTreeSet<ConfigId> {
        let mut ids = self.decisions.configs();
        ids.extend(
            self.decisions
                .quarantine
                .0
                .iter()
                .filter_map(|it| it.proposed),
        );
        ids.extend(self.stored.iter().flat_map(Decisions::configs));
        ids.extend(
            self.pending
                .iter()
                .filter_map(|(change, _)| match change.bare() {
                    Change::Model(target) => target.previous,
                    Change::Rollback { to, .. }
                    | Change::FleetRollback { to, .. }
                    | Change::Rollout(to, _) => Some(*to),
                    Change::Quarantine(QuarantineChange::Vote(vote)) => Some(vote.fallback),
                    _ => None,
                }),
        );
        ids
    }

    fn base(&self) -> &Decisions {
        self.stored.as_ref().unwrap_or(&self.decisions)
    }

    fn replay(&mut self, stored: Decisions) {
        let mut decisions = stored.clone();
        for (change, at) in self
            .pending
            .iter()
            .filter(|(change, _)| self.anticipates(change))
        {
            decisions.apply(change, *at);
        }
        self.stored = (decisions != stored).then_some(stored);
        self.decisions = decisions;
    }

    /// A rollout only advances through a shared store, because another replica may have stopped it.
    fn anticipates(&self, change: &Change) -> bool {
        self.is_alone
            || !matches!(
                change,
                Change::Rollout(_, RolloutChange::Pass(_) | RolloutChange::Draft { .. })
            )
    }
}

/// Skips the changes of a newer release.
fn known_changes<'de, D: Deserializer<'de>>(
    input: D,
) -> Result<Vec<(Change, SystemTime)>, D::Error> {
    let values = Vec::<serde_json::Value>::deserialize(input)?.into_iter();
    Ok(values
        .filter_map(|value| serde_json::from_value(value).ok())
        .collect())
}
