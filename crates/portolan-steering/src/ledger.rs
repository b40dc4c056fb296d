use std::collections::BTreeSet;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::config::ConfigId;
use crate::decisions::{Change, Decisions};
use crate::quarantine::QuarantineChange;
use crate::rollout::RolloutChange;

/// With more pending changes than this, the store has been unreachable for a while.
const BACKLOG: usize = 64;

/// The decisions of a group on one replica.
///
/// The replica obeys its own changes before they are stored, so an outage of the store delays no rollback.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Ledger {
    /// The stored decisions after the pending changes.
    decisions: Decisions,
    pending: Vec<(Change, SystemTime)>,
}

impl Ledger {
    pub(crate) fn decisions(&self) -> &Decisions {
        &self.decisions
    }

    /// The changes that are not stored yet.
    pub(crate) fn pending(&self) -> &[(Change, SystemTime)] {
        &self.pending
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
        anticipate(&mut self.decisions, &change, at);
        self.pending.push((change, at));
    }

    /// The store has these decisions, which include the first `count` pending changes.
    pub(crate) fn stored(&mut self, decisions: Decisions, count: usize) {
        self.pending.drain(..count);
        self.decisions = decisions;
        for (change, at) in &self.pending {
            anticipate(&mut self.decisions, change, *at);
        }
    }

    /// Merges consecutive models of a backlog. Must not be called while changes are being stored.
    pub(crate) fn compact(&mut self) {
        if self.pending.len() > BACKLOG {
            self.pending
                .dedup_by(|later, earlier| match (&later.0, &mut earlier.0) {
                    (Change::Model(later), Change::Model(earlier)) => {
                        earlier.id = later.id;
                        true
                    }
                    _ => false,
                });
        }
    }

    /// Drops the commands and verdicts of an earlier process, because other replicas may have decided otherwise since.
    pub(crate) fn restarted(&mut self) {
        self.pending
            .retain(|(change, _)| matches!(change, Change::Model(_)));
    }

    /// The configurations that the decisions need now, or may need after the pending changes.
    pub(crate) fn configs(&self) -> BTreeSet<ConfigId> {
        let mut ids = self.decisions.configs();
        ids.extend(self.pending.iter().filter_map(|(change, _)| match change {
            Change::Model(target) => target.previous,
            Change::Rollback { to, .. } | Change::Rollout(to, _) => Some(*to),
            Change::Quarantine(QuarantineChange::Vote(vote)) => Some(vote.fallback),
            _ => None,
        }));
        ids
    }
}

/// A rollout only advances through the store, because another replica may have stopped it.
fn anticipate(decisions: &mut Decisions, change: &Change, at: SystemTime) {
    if !matches!(
        change,
        Change::Rollout(_, RolloutChange::Pass(_) | RolloutChange::Draft { .. })
    ) {
        decisions.apply(change, at);
    }
}
