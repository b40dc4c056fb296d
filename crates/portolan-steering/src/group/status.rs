use std::collections::BTreeSet;

use super::state::Group;
use crate::config::Config;
use crate::event::StoredEvent;
use crate::hold::HoldCause;
use crate::quarantine::{Suspect, Units};
use crate::rollout::Rollout;
use crate::status::{GroupStatus, PastConfig, QuarantineStatus, RollbackStatus, RolloutStatus};

const MAX_LISTED: usize = 16;

impl Group {
    /// `None` if the group has no model.
    pub(crate) fn status(&mut self, name: &str) -> Option<GroupStatus> {
        self.follow_clock();
        let decisions = self.decisions();
        let served = self.served()?;
        let mut history: Vec<_> = self.archive.history.iter().rev().collect();
        if history.iter().all(|config| config.id != served) {
            history.extend(self.archive.config(served));
        }
        let holds = self.holds(name);
        Some(GroupStatus {
            name: name.to_owned(),
            model: self.archive.model()?.id,
            served,
            is_restored: !self.is_live(),
            rollback: decisions.rollback().map(|(until, reason)| RollbackStatus {
                until,
                reason: reason.to_owned(),
                shared: decisions.failed_in(),
            }),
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
            events: decisions
                .events
                .iter()
                .rev()
                .map(StoredEvent::event)
                .collect(),
            errors: holds
                .iter()
                .filter(|hold| hold.cause == HoldCause::StoreFailed)
                .map(|hold| hold.reason.clone())
                .collect(),
            holds,
        })
    }

    fn rollout_status(&self, rollout: &Rollout) -> RolloutStatus {
        let (judge, view) = (self.judge.as_ref(), self.fleet.view());
        let total = judge.map(|it| it.total.clone()).unwrap_or_default();
        let own = judge.map(|it| it.outlook(&self.settings.clock));
        let own = own.unwrap_or_default();
        let cohort = view.state.cohort_of(rollout.to);
        let cohort = cohort.filter(|it| it.verdict.is_none() && self.shares_rollout(&view));
        let shared = cohort.and_then(|it| self.fleet.rollout(it));
        let shared = shared.as_ref();
        RolloutStatus {
            to: rollout.to,
            step: rollout.step + 1,
            steps: self.settings.steps(),
            acked: shared.map_or(total.acked, |it| it.acked),
            nacked: shared.map_or(total.nacked.len(), |it| it.nacked),
            waiting: shared.map_or(total.waiting, |it| it.waiting),
            shared: cohort.map(|cohort| cohort.id),
            is_joining: cohort.is_none() && self.shares_rollout(&view),
            soak_ends: shared.map_or(own.soak_ends, |it| it.soak_ends),
            waits_for: shared.map_or(own.waits_for, |it| it.waits_for.clone()),
            overtaken: rollout.overtaken().collect(),
        }
    }

    /// `None` if the suspect is not withheld from any client.
    fn quarantine_status(&self, suspect: &Suspect) -> Option<QuarantineStatus> {
        let clients = self.protected_clients(suspect);
        let part = &suspect.finding.part;
        let others = suspect.shared.iter().flat_map(|quorum| &quorum.voters);
        let voters: BTreeSet<_> = suspect.voters.keys().chain(others).collect();
        (!clients.is_empty()).then(|| QuarantineStatus {
            type_url: part.url(),
            name: part.name.clone(),
            virtual_host: part.host.clone(),
            is_left_out: suspect.finding.replacement.is_none(),
            error: suspect.error.clone(),
            nacked_by: voters.into_iter().cloned().collect(),
            clients: (!suspect.acked.is_empty()).then(|| clients.into_iter().collect()),
            withheld_with: self.withheld_with(suspect).unwrap_or_default(),
        })
    }

    fn withheld_with(&self, suspect: &Suspect) -> Option<Vec<String>> {
        let [served, fallback] =
            [self.served()?, suspect.fallback?].map(|id| self.archive.filled(id));
        let part = &suspect.finding.part;
        let members = Units::new(&served?, &fallback?, &*self.settings.references)
            .changed_members(vec![part.clone()]);
        let others = members.iter().filter(|member| !member.overlaps(part));
        Some(others.take(MAX_LISTED).map(ToString::to_string).collect())
    }

    fn past_config(
        &self,
        Config {
            id,
            snapshot,
            since,
            label,
            ..
        }: &Config,
    ) -> PastConfig {
        PastConfig {
            id: *id,
            since: *since,
            label: label.clone(),
            is_denied: self.decisions().denied.contains(id),
            omitted: snapshot.sets().map(|(_, set)| set.pending().count()).sum(),
        }
    }
}
