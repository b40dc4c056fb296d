//! The status of a group, for operators.

use std::collections::BTreeSet;

use crate::configuration::Config;
use crate::group::node_group::Group;
use crate::group::state::GroupState;
use crate::quarantine::{Suspect, Units};
use crate::rollout::Rollout;
use crate::status::event::StoredEvent;
use crate::status::hold::HoldCause;
use crate::status::{GroupStatus, PastConfig, QuarantineStatus, RollbackStatus, RolloutStatus};

const MAX_LISTED: usize = 16;

impl Group {
    /// `None` if the group has no model.
    pub(crate) fn status(&mut self, name: &str) -> Option<GroupStatus> {
        self.state.follow_clock();
        let state = &self.state;
        let decisions = state.decisions();
        let served = state.served()?;
        let newest_first = state.archive.history.iter().rev();
        let mut history = Vec::from_iter(newest_first.map(|config| past_config(state, config)));
        add_configs_of_other_replicas(state, &mut history);
        // The served configuration can be older than the history, or come from another replica.
        if !history.iter().any(|config| config.id == served)
            && let Some(config) = state.archive.config(served)
        {
            history.push(past_config(state, config));
        }
        let holds = self.holds(name);
        let failures = holds
            .iter()
            .filter(|hold| hold.cause == HoldCause::StoreFailed);
        let errors = failures.map(|hold| hold.reason.clone()).collect();
        let suspects = decisions.quarantine.0.iter();
        let events = decisions.events.iter().rev();
        Some(GroupStatus {
            name: name.to_owned(),
            model: state.model_id()?,
            served,
            is_restored: !state.is_live(),
            rollback: decisions.rollback().map(|(until, reason)| RollbackStatus {
                until,
                reason: reason.to_owned(),
                shared: decisions.failed_in(),
            }),
            rollout: decisions
                .rollout()
                .map(|rollout| self.rollout_status(rollout)),
            quarantine: suspects
                .filter_map(|suspect| self.quarantine_status(suspect))
                .collect(),
            history,
            events: events.map(StoredEvent::event).collect(),
            errors,
            holds,
        })
    }

    fn rollout_status(&self, rollout: &Rollout) -> RolloutStatus {
        let state = &self.state;
        let mut status = RolloutStatus {
            to: rollout.to,
            step: rollout.step + 1,
            steps: state.settings.steps(),
            acked: 0,
            nacked: 0,
            waiting: 0,
            shared: None,
            is_joining: false,
            soak_ends: None,
            waits_for: None,
            overtaken: rollout.overtaken().collect(),
        };
        if let Some(judge) = self.rollout.judge() {
            let step_status = judge.step_status(&state.settings.clock);
            status.acked = judge.total.acked;
            status.nacked = judge.total.nacked.len();
            status.waiting = judge.total.waiting;
            status.soak_ends = step_status.soak_ends;
            status.waits_for = step_status.waits_for;
        }
        let view = state.fleet.view();
        if !self.shares_rollout(&view) {
            return status;
        }
        match view.state.cohort_of(rollout.to) {
            Some(cohort) if cohort.verdict.is_none() => {
                status.shared = Some(cohort.id);
                if let Some(shared) = state.fleet.rollout(cohort) {
                    status.acked = shared.acked;
                    status.nacked = shared.nacked;
                    status.waiting = shared.waiting;
                    status.soak_ends = shared.soak_ends;
                    status.waits_for = shared.waits_for;
                }
            }
            _ => status.is_joining = true,
        }
        status
    }

    /// `None` if the suspect is not withheld from any client.
    fn quarantine_status(&self, suspect: &Suspect) -> Option<QuarantineStatus> {
        let protected = self.quarantine.protected_clients(&self.state, suspect);
        if protected.is_empty() {
            return None;
        }
        let mut voters = BTreeSet::from_iter(suspect.voters.keys());
        if let Some(quorum) = &suspect.shared {
            voters.extend(&quorum.voters);
        }
        // Without an ACK, the quarantine applies to all client versions.
        let clients = (!suspect.acked.is_empty()).then(|| protected.into_iter().collect());
        let piece = &suspect.finding.piece;
        Some(QuarantineStatus {
            type_url: piece.url(),
            name: piece.name.clone(),
            virtual_host: piece.host.clone(),
            is_left_out: suspect.finding.replacement.is_none(),
            error: suspect.error.clone(),
            nacked_by: voters.into_iter().cloned().collect(),
            clients,
            withheld_with: withheld_with(&self.state, suspect).unwrap_or_default(),
        })
    }
}

/// Adds the configurations that all nodes had although the source of this replica did not. The model stays the first entry.
fn add_configs_of_other_replicas(state: &GroupState, history: &mut Vec<PastConfig>) {
    let shared = &state.decisions().history;
    for id in shared.with_content() {
        if history.iter().all(|past| past.id != id)
            && let Some(config) = state.archive.config(id)
        {
            let is_newer = |past: &&PastConfig| shared.position(past.id) > shared.position(id);
            let newer = history.iter().skip(1).take_while(is_newer).count();
            history.insert(1 + newer, past_config(state, config));
        }
    }
}

/// The other changed pieces of the suspect's unit.
fn withheld_with(state: &GroupState, suspect: &Suspect) -> Option<Vec<String>> {
    let served = state.archive.filled(state.served()?)?;
    let fallback = state.archive.filled(suspect.fallback?)?;
    let piece = &suspect.finding.piece;
    let units = Units::new(&served, &fallback, &*state.settings.references);
    let members = units.changed_in_units(vec![piece.clone()]);
    let others = members.iter().filter(|member| !member.overlaps(piece));
    Some(others.take(MAX_LISTED).map(ToString::to_string).collect())
}

fn past_config(state: &GroupState, config: &Config) -> PastConfig {
    // A snapshot that is not decoded yet omits nothing.
    let snapshot = config.snapshot.if_decoded();
    let sets = snapshot.iter().flat_map(|snapshot| snapshot.sets());
    PastConfig {
        id: config.id,
        since: config.since,
        label: config.label.clone(),
        is_denied: state.decisions().denied.contains(&config.id),
        omitted: sets.map(|(_, set)| set.pending().count()).sum(),
    }
}
