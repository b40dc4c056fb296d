use std::collections::BTreeSet;

use super::state::Group;
use crate::config::Config;
use crate::decisions::Phase;
use crate::hold::{Hold, HoldCause};
use crate::quarantine::Suspect;
use crate::rollout::Rollout;
use crate::status::{GroupStatus, PastConfig, QuarantineStatus, RollbackStatus, RolloutStatus};

impl Group {
    /// `None` if the group has no model.
    pub(crate) fn status(&self, name: &str) -> Option<GroupStatus> {
        let decisions = self.decisions();
        let served = self.served()?;
        let mut history: Vec<_> = self.archive.history.iter().rev().collect();
        if history.iter().all(|config| config.id != served) {
            history.extend(self.archive.config(served));
        }
        Some(GroupStatus {
            name: name.to_owned(),
            model: self.archive.model()?.id,
            served,
            is_restored: !self.is_live,
            rollback: match &decisions.phase {
                Phase::Rollback { until, reason } => Some(RollbackStatus {
                    until: *until,
                    reason: reason.clone(),
                }),
                _ => None,
            },
            rollout: decisions
                .rollout()
                .map(|rollout| self.rollout_status(rollout)),
            quarantine: decisions
                .quarantine
                .0
                .iter()
                .filter_map(|suspect| self.quarantine_status(suspect))
                .collect(),
            history: history
                .into_iter()
                .map(|config| self.past_config(config))
                .collect(),
            events: decisions.events.iter().rev().cloned().collect(),
            holds: self.holds(name),
            errors: self
                .disk_error
                .iter()
                .chain(&self.store_error)
                .cloned()
                .collect(),
        })
    }

    pub(crate) fn holds(&self, name: &str) -> Vec<Hold> {
        let (Some(model), decisions) = (self.archive.model(), self.decisions()) else {
            return Vec::new();
        };
        let errors = self.disk_error.iter().chain(&self.store_error);
        let mut holds: Vec<_> = errors
            .map(|error| (HoldCause::StoreFailed, error.clone()))
            .collect();
        if !self.is_live {
            holds.push((
                HoldCause::Restored,
                "the source has not provided a model".to_owned(),
            ));
        }
        match &decisions.phase {
            Phase::Rollback { reason, .. } => holds.push((HoldCause::Rollback, reason.clone())),
            Phase::Rollout(rollout) => {
                holds.push((HoldCause::Rollout, format!("rollout of {}", rollout.to)))
            }
            Phase::Follow if self.served() == Some(model.id) => {}
            Phase::Follow => holds.push((
                HoldCause::ReplicasDiffer,
                format!("the model here is {}", model.id),
            )),
        }
        let suspects = decisions.quarantine.0.iter();
        let suspects = suspects.filter(|suspect| self.quarantine_status(suspect).is_some());
        holds.extend(
            suspects.map(|suspect| (HoldCause::Quarantine, suspect.finding.part.to_string())),
        );
        let since = decisions
            .events
            .last()
            .map_or(model.since, |event| event.at);
        let hold = |(cause, reason)| Hold {
            group: name.to_owned(),
            cause,
            reason,
            since,
        };
        holds.into_iter().map(hold).collect()
    }

    fn rollout_status(&self, rollout: &Rollout) -> RolloutStatus {
        let total = self
            .judge
            .as_ref()
            .map(|judge| judge.total.clone())
            .unwrap_or_default();
        RolloutStatus {
            to: rollout.to,
            step: rollout.step + 1,
            steps: self
                .settings
                .plan
                .as_ref()
                .map_or(0, |plan| plan.steps.len()),
            acked: total.acked,
            nacked: total.nacked.len(),
            waiting: total.waiting,
        }
    }

    /// `None` if the suspect is not withheld from any client.
    fn quarantine_status(&self, suspect: &Suspect) -> Option<QuarantineStatus> {
        let clients = suspect
            .voters
            .values()
            .filter(|client| suspect.applies_to(client, self.settings.quorum));
        let clients: BTreeSet<_> = clients.cloned().collect();
        let part = &suspect.finding.part;
        (!clients.is_empty()).then(|| QuarantineStatus {
            type_url: part.url(),
            name: part.name.clone(),
            virtual_host: part.host.clone(),
            is_left_out: suspect.finding.replacement.is_none(),
            error: suspect.error.clone(),
            nacked_by: suspect.voters.keys().cloned().collect(),
            clients: (!suspect.acked.is_empty()).then(|| clients.into_iter().collect()),
        })
    }

    fn past_config(
        &self,
        Config {
            id,
            snapshot,
            since,
        }: &Config,
    ) -> PastConfig {
        PastConfig {
            id: *id,
            since: *since,
            label: snapshot
                .sets()
                .find_map(|(url, _)| snapshot.label(url))
                .map(ToString::to_string),
            is_denied: self.decisions().denied.contains(id),
            omitted: snapshot.sets().map(|(_, set)| set.pending().count()).sum(),
        }
    }
}
