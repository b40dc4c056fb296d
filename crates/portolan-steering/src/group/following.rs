//! Derives the decisions of a group from those of the fleet.
//!
//! Each function compares the two, and decides what is missing. It therefore does not matter which states a replica has missed, or
//! how many replicas make the same decision for a group with a record.

use super::canaries::outcome;
use super::state::Group;
use crate::config::ConfigId;
use crate::decisions::DecisionChange;
use crate::fleet::{Ballot, Cohort, CohortVerdict, Resolver, View};
use crate::quarantine::{QuarantineChange, SharedQuorum, Suspect};
use crate::rollout::{Outcome, Report, Rollout, RolloutChange};
use crate::settings::Sharing;

impl Group {
    /// Must run before a stream can load a new model.
    pub(crate) fn follow_fleet(&mut self) {
        self.follow_clock();
        let view = self.fleet.view();
        // New nodes get the model while the record of their group cannot be read, unless the fleet withholds it.
        let is_decided = self.knows_decisions() || self.store_error.is_some();
        if is_decided && self.archive.model().is_some() {
            self.follow_order(&view);
            self.enter_cohort(&view);
            self.follow_failure(&view);
            self.follow_cohort(&view);
            self.follow_quorums(&view);
            if let Some(served) = self.served().filter(|_| self.knows_decisions()) {
                self.is_unsaved |= self.archive.note_served(served, self.settings.clock.time());
                self.note_stand_in(served);
            }
        }
        self.end_arrivals();
        self.announce(&view);
    }

    /// Whether the views differ in anything that [`follow_fleet`](Self::follow_fleet) or [`roll_out`](Self::roll_out) reads.
    pub(crate) fn is_concerned(&self, before: &View, after: &View) -> bool {
        let decisions = self.decisions();
        let [before, after] = [before, after].map(|view| {
            let state = &view.state;
            let cohort = match decisions.rollout() {
                Some(rollout) => state.cohort_of(rollout.to),
                None => decisions.failed_in().and_then(|id| state.cohort(id)),
            };
            let own = cohort.map(|it| {
                // Each node is listed once, but only a quorum of them has an effect.
                let is_large = self
                    .archive
                    .key
                    .map(|key| it.voters(key) >= self.settings.quorum);
                let steps = (it.rollout.step, it.rollout.drafted.len());
                (
                    it.id,
                    steps,
                    &it.verdict,
                    is_large,
                    view.judged.contains(&it.id),
                )
            });
            let orders = (state.last_order(), state.released, state.pardons);
            (own, orders, &view.read, &view.quorums)
        });
        // A group without a timeline has yet to compare its first model with the withheld changes.
        before != after || self.archive.timeline.is_empty()
    }

    /// The configuration of the group at a revision, or the reason why the group cannot return to it.
    pub(crate) fn resolve(&mut self, resolver: &Resolver) -> Result<ConfigId, String> {
        let (model, timeline) = (self.archive.model(), &self.archive.timeline);
        let to = model.and_then(|it| resolver.target(timeline, it.id, it.label.as_deref()));
        let to = to.ok_or("this replica did not serve the group at that revision")?;
        if self.archive.config(to).is_none() {
            return Err(format!("configuration {to} is no longer in the history"));
        }
        let to = self.stand_in(to).unwrap_or(to);
        self.missing_secret(to).map_or(Ok(to), Err)
    }

    fn follow_order(&mut self, view: &View) -> Option<()> {
        let decisions = self.decisions();
        let target = self.target_of_release()?;
        let known = decisions.order().map_or(0, |order| order.id);
        let is_held = decisions.is_held_by_fleet();
        let Some(resolver) = &view.resolver else {
            if is_held && view.state.released >= known.max(1) {
                self.decide(DecisionChange::FleetRelease(view.state.released, target));
            }
            return None;
        };
        let attempt = Some((resolver.order.id, target.id));
        let lacks_base = is_held && decisions.base() == Some(ConfigId::UNKNOWN);
        let is_due = resolver.order.id > known
            || (resolver.order.id == known && lacks_base && self.membership.unresolved != attempt);
        if is_due {
            let to = self.resolve(resolver).unwrap_or(ConfigId::UNKNOWN);
            self.membership.unresolved = attempt;
            if resolver.order.id > known || to != ConfigId::UNKNOWN {
                let (order, from) = (resolver.order.clone(), target.id);
                self.decide(DecisionChange::FleetRollback { order, from, to });
            }
        }
        Some(())
    }

    /// A first model normally skips the steps. But its node may come from another replica, or start while the change is withheld.
    fn enter_cohort(&mut self, view: &View) -> Option<()> {
        let is_new = self.archive.timeline.is_empty()
            && self.decisions().decided().is_none()
            && self.revision.unwrap_or_default() == 0;
        let model = self
            .archive
            .model()
            .filter(|_| is_new && self.settings.shares_rollouts())?;
        let (to, cohort) = (model.id, view.withheld.cohort_of(model, &view.state)?);
        self.decide(DecisionChange::Enter(to));
        let reason = view.state.cohort(cohort)?.failure()?.to_owned();
        self.decide(DecisionChange::Rollout(
            to,
            RolloutChange::FailShared(cohort, reason),
        ));
        Some(())
    }

    fn follow_failure(&mut self, view: &View) -> Option<()> {
        let id = self.decisions().failed_in()?;
        let target = self.target_of_release()?;
        // A late group has never seen the cohort running. Its next model must close the cohort too.
        self.membership.joined = Some((self.decisions().model.unwrap_or(target.id), id));
        // A replica without the canaries of the group can be the first to take the verdict. No stream has been rolled back yet.
        let answers = || self.streams.values().map(|it| outcome(it, target.id));
        if let Some(nacked) = self.decisions().nacked().filter(|_| self.may_leave())
            && nacked.rollout.to == target.id
            && answers().any(|it| it == Outcome::Acked)
            && !answers().any(|it| matches!(it, Outcome::Nacked(_)))
        {
            let (began, replica) = (nacked.began, self.settings.replica);
            self.decide(DecisionChange::Repeat { began, replica });
            return None;
        }
        match &view.state.cohort(id)?.verdict {
            // This replica may have seen a failure while another one stored the opposite.
            Some(CohortVerdict::Released | CohortVerdict::Passed) => {
                self.decide(DecisionChange::Retry(id, target))
            }
            Some(CohortVerdict::Failed { tested, .. }) if tested.contains(&target.id) => {
                self.membership.tested = Some((id, target.id));
            }
            _ => {}
        }
        Some(())
    }

    fn follow_cohort(&mut self, view: &View) -> Option<()> {
        let Some(to) = self.decisions().rollout().map(|rollout| rollout.to) else {
            (self.membership.own, self.membership.deferred) = (None, None);
            let has_failed = self.decisions().failed_in().is_some();
            self.membership.joined.take_if(|_| !has_failed);
            return None;
        };
        let cohort = view
            .state
            .cohort_of(to)
            .filter(|_| self.shares_rollout(view))?;
        if cohort.failure().is_some() {
            let change = self.answer_failure(cohort)?;
            self.decide(DecisionChange::Rollout(to, change));
            return self.follow_failure(view);
        }
        if let Some(change) = self.refusal(cohort) {
            self.decide(DecisionChange::Rollout(to, change));
            return None;
        }
        if cohort.verdict.is_none() {
            self.membership.joined = Some((to, cohort.id));
            self.note_answer(cohort);
            return self.take_steps(&cohort.rollout);
        }
        // The replica may have been late or stopped, and its nodes may have the change from another one. A record would show that.
        let has_missed = self.archive.ledger.is_local()
            && !self.membership.is_repeated
            && self.archive.timeline.iter().all(|it| it.config != to);
        if has_missed || self.membership.joined == Some((to, cohort.id)) {
            // The ACKs of other groups do not cover a resource that only this group has.
            self.note_answer(cohort);
            let end = match cohort.is_skipped {
                true => RolloutChange::Complete,
                false => RolloutChange::Conclude,
            };
            self.decide(DecisionChange::Rollout(to, end));
        }
        Some(())
    }

    /// The NACKs of other groups only count for a group without canaries. `None` while the group waits for its own.
    fn answer_failure(&mut self, cohort: &Cohort) -> Option<RolloutChange> {
        let (rollout, mut reason) = (self.decisions().rollout()?, cohort.failure()?.to_owned());
        if cohort.nacked_in().is_none() {
            return Some(RolloutChange::FailShared(cohort.id, reason));
        }
        let (to, canaries, now) = (
            rollout.to,
            self.canaries(rollout),
            self.settings.clock.elapsed(),
        );
        let has = |outcome: Outcome| canaries.iter().any(|(it, _)| *it == outcome);
        if !canaries.iter().any(|it| matches!(it.0, Outcome::Nacked(_))) {
            if self.may_leave() && has(Outcome::Acked) {
                // A report makes all replicas judge the rollout for this group alone.
                return Some(RolloutChange::Report(
                    self.settings.replica,
                    Report::default(),
                ));
            }
            if self.may_leave() && has(Outcome::Waiting) {
                self.membership.deferred.take_if(|(known, _)| *known != to);
                let (_, since) = *self.membership.deferred.get_or_insert((to, now));
                if now < since.saturating_add(self.settings.plan.as_ref()?.timeout / 4) {
                    return None;
                }
            }
            reason.extend(
                cohort
                    .waits_for()
                    .iter()
                    .flat_map(|it| ["; the change waits for ", it]),
            );
        }
        Some(RolloutChange::Nacked {
            reason,
            voters: None,
            cohort: Some(cohort.id),
        })
    }

    fn may_leave(&self) -> bool {
        self.settings.sharing == Sharing::SmallGroups && self.is_live() && self.can_judge()
    }

    /// The canaries of other groups can pass a step whose labelled canaries in this group all NACK. The group does not follow them.
    fn refusal(&self, cohort: &Cohort) -> Option<RolloutChange> {
        let rollout = self.decisions().rollout()?;
        let has_passed = cohort.rollout.step > rollout.step && !cohort.is_skipped;
        let canaries = has_passed.then(|| self.canaries(rollout))?.into_iter();
        let labelled = canaries.filter(|(_, step)| *step == Some(rollout.step));
        let Outcome::Nacked(error) = labelled.map(|(outcome, _)| outcome).min()? else {
            return None;
        };
        Some(RolloutChange::Nacked {
            reason: format!("all labelled canaries of the group NACKed: {error}"),
            voters: None,
            cohort: None,
        })
    }

    /// Any replica can be the first to conclude the rollout, even one without nodes, so the answers must be in the record by then.
    fn note_answer(&mut self, cohort: &Cohort) -> Option<()> {
        let (rollout, replica) = (self.decisions().rollout()?, self.settings.replica);
        let error = match self.answer(rollout.to) {
            Outcome::Acked => None,
            Outcome::Nacked(error) => Some(error),
            Outcome::Waiting => return None,
        };
        let is_news = rollout.is_nacked_on(replica) != Some(error.is_some());
        // The record may have a NACK that this replica has not read, so an ACK always goes with the conclusion. Before that, a node
        // that keeps changing its answer must not fill the ledger.
        let is_due = cohort.verdict.is_some()
            || ((error.is_some() || rollout.has_answers())
                && self.archive.ledger.pending().is_empty());
        if is_news && is_due {
            self.decide(DecisionChange::Rollout(
                rollout.to,
                RolloutChange::Answer(replica, error),
            ));
        }
        Some(())
    }

    fn take_steps(&mut self, shared: &Rollout) -> Option<()> {
        let rollout = self
            .decisions()
            .rollout()
            .filter(|_| self.archive.ledger.is_current())?;
        let is_missing = |node: &&String| {
            !rollout.drafted.contains(node) && self.streams.values().any(|it| it.node == **node)
        };
        let drafts = shared
            .drafted
            .iter()
            .filter(is_missing)
            .cloned()
            .zip(rollout.drafted.len()..);
        let drafts = drafts.map(|(node, place)| RolloutChange::Draft { place, node });
        let changes = drafts.chain((rollout.step..shared.step).map(RolloutChange::Pass));
        let changes: Vec<_> = changes
            .map(|change| DecisionChange::Rollout(rollout.to, change))
            .collect();
        changes.into_iter().for_each(|change| self.decide(change));
        Some(())
    }

    fn follow_quorums(&mut self, view: &View) {
        let suspects = self.decisions().quarantine.0.iter();
        let changes = suspects.filter_map(|suspect| {
            let finding = || suspect.finding.clone();
            match &suspect.shared {
                Some(quorum) => (quorum.pardons < view.state.pardons)
                    .then(|| QuarantineChange::Release(finding())),
                None => Some(QuarantineChange::Confirm(
                    finding(),
                    self.shared_quorum(suspect, view)?,
                )),
            }
        });
        for change in changes.collect::<Vec<_>>() {
            self.decide(DecisionChange::Quarantine(change));
        }
    }

    /// Other groups only add to the number of voters. All subscribers of this group must NACK the part, and agree on its replacement.
    fn shared_quorum(&self, suspect: &Suspect, view: &View) -> Option<SharedQuorum> {
        if view.quorums.is_empty()
            || self.settings.sharing == Sharing::Never
            || !suspect.awaits_quorum()
        {
            return None;
        }
        let (own, part) = (Ballot::of(&suspect.finding), &suspect.finding.part);
        let (_, voters) = view.quorums.iter().find(|(ballot, voters)| {
            // A new node has no version to return to, and votes to leave the part out.
            ballot.part == own.part
                && (own.replacement.is_none() || ballot.replacement == own.replacement)
                && voters
                    .iter()
                    .any(|voter| self.streams.values().all(|it| it.voter != *voter))
        })?;
        let config = self.served_config()?.snapshot;
        let resource = part.resource(&config)?;
        let mut subscribers = self
            .streams
            .values()
            .filter(|it| it.subscriptions.includes(resource));
        let is_unanimous = subscribers.all(|stream| suspect.voters.contains_key(&stream.voter));
        self.archive
            .config(suspect.proposed?)
            .filter(|_| is_unanimous)?;
        Some(SharedQuorum {
            voters: voters.clone(),
            pardons: view.state.pardons,
        })
    }
}
