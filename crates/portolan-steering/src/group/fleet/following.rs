//! Derives the decisions of a group from those of the fleet.
//!
//! The groups `a`, `b` and `c` have one node each, and a change reaches all three. Their new configurations form a cohort, whose
//! first step selects the nodes of `a` and `b`.
//!
//! - If both nodes ACK, the cohort passes its steps. Each group takes the same steps, and concludes its rollout after the last one.
//! - If the node of `a` NACKs and the cohort fails, `a` is rolled back. So is `c`, which has no canary. The canary of `b` has ACKed,
//!   so `b` leaves the cohort and finishes the rollout alone.
//! - When `a` gets a corrected model, the fleet releases the cohort, and `c` starts its rollout again.
//!
//! Each function compares the group with the fleet, and decides what is missing. It therefore does not matter which states a replica
//! has missed, or how many replicas make the same decision for a group with a record.

use std::time::Duration;

use super::membership::Membership;
use super::summary::GroupSummary;
use crate::configuration::ConfigId;
use crate::decisions::DecisionChange;
use crate::fleet::{Cohort, CohortVerdict, View, VoteSubject};
use crate::group::state::GroupState;
use crate::rollout::{Outcome, Report, Rollout, RolloutChange};
use crate::settings::Sharing;

/// The past of a group in the fleet, which only this process knows.
#[derive(Debug, Default)]
pub(crate) struct Follower {
    /// The last configuration that was in a running or failed cohort. It entitles the group to the verdict if that cohort passes.
    joined: Option<InCohort>,
    /// The model that the canaries of a failed cohort had. The next model may be the correction. `summarize` reports it once, and the
    /// coordinator then releases the cohort.
    tested: Option<InCohort>,
    /// Set while the group waits for the answers of its own canaries although its cohort has failed.
    wait: Option<WaitForCanaries>,
    /// Whether the model was in the history when it arrived. Such a model cannot take the verdict of a passed cohort that it never joined.
    is_repeated_model: bool,
    /// The last attempt to find the configuration for a rollback of the fleet. Only another model can change the result.
    last_attempt: Option<Attempt>,
    /// The news that the last pass of the fleet was started for. A fact that `News` lacks waits for a pass with another cause.
    announced: News,
    /// The same for the configuration that needs the verdict of a cohort. Its change only asks for a routine pass, which can be 1 s later.
    announced_config: Option<ConfigId>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct InCohort {
    config: ConfigId,
    cohort: ConfigId,
}

#[derive(Clone, Copy, Debug)]
struct WaitForCanaries {
    config: ConfigId,
    since: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Attempt {
    order: u64,
    model: ConfigId,
}

/// The facts of a group whose change needs a pass of the fleet at once.
#[derive(Debug, Default, PartialEq)]
struct News {
    failed_in: Option<ConfigId>,
    /// The model, while another one could be the correction of a failed cohort.
    model_after_test: Option<ConfigId>,
    order: u64,
    /// Changes with each vote.
    votes_checksum: usize,
}

impl Follower {
    pub(crate) fn follow(
        &mut self,
        state: &mut GroupState,
        membership: &mut Membership,
        view: &View,
    ) {
        self.follow_fleet_rollback(state, view);
        enter_cohort_with_first_model(state, view);
        self.follow_failed_cohort(state, view);
        self.follow_cohort_of_rollout(state, membership, view);
    }

    /// Another configuration is about to become the model. Must run before the archive adds it to the history.
    pub(crate) fn config_arrives(&mut self, state: &GroupState, id: ConfigId) {
        self.is_repeated_model = state.archive.history.iter().any(|config| config.id == id);
    }

    pub(crate) fn waits_for_canaries(&self) -> bool {
        self.wait.is_some()
    }

    /// Starts or ends the rollback that an operator has ordered for all groups.
    fn follow_fleet_rollback(&mut self, state: &mut GroupState, view: &View) {
        let Some(target) = state.target_of_release() else {
            return;
        };
        let decisions = state.decisions();
        let last_taken = decisions.order().map_or(0, |order| order.id);
        let is_held = decisions.is_held_by_fleet();
        let Some(resolver) = &view.resolver else {
            // A store that has lost its data has no rollback either, so only an explicit release ends the hold.
            let released = view.state.released;
            if is_held && released >= last_taken.max(1) {
                state.decide(DecisionChange::FleetRelease(released, target));
            }
            return;
        };
        let order = &resolver.order;
        let attempt = Attempt {
            order: order.id,
            model: target.id,
        };
        let is_new_order = order.id > last_taken;
        // The group has taken the order without finding a configuration. This replica may have one, or a new model may be one.
        let is_worth_retrying = order.id == last_taken
            && is_held
            && decisions.base() == Some(ConfigId::UNKNOWN)
            && self.last_attempt != Some(attempt);
        if !is_new_order && !is_worth_retrying {
            return;
        }
        self.last_attempt = Some(attempt);
        let to = state.resolve(resolver).unwrap_or(ConfigId::UNKNOWN);
        // A new order holds the group even without a configuration: running nodes keep theirs, and new nodes wait.
        if is_new_order || to != ConfigId::UNKNOWN {
            state.decide(DecisionChange::FleetRollback {
                order: order.clone(),
                from: target.id,
                to,
            });
        }
    }

    /// Ends the rollback that the failure of a cohort has caused, if its reason no longer applies.
    fn follow_failed_cohort(&mut self, state: &mut GroupState, view: &View) {
        let decisions = state.decisions();
        let (Some(cohort), Some(target)) = (decisions.failed_in(), state.target_of_release())
        else {
            return;
        };
        // A late group has never seen the cohort running. Its next model must close the cohort too.
        self.joined = Some(InCohort {
            config: decisions.model.unwrap_or(target.id),
            cohort,
        });
        // A replica without the canaries of the group can be the first to take the verdict. No stream has been rolled back yet, so
        // this replica still has their answers.
        if let Some(nacked) = decisions.nacked()
            && may_leave_cohort(state)
            && nacked.rollout.to == target.id
            && has_only_acks(state, target.id)
        {
            state.decide(DecisionChange::Repeat {
                began: nacked.began,
                replica: state.settings.replica,
            });
            return;
        }
        let Some(Cohort { verdict, .. }) = view.state.cohort(cohort) else {
            return;
        };
        match verdict {
            // `Passed` is possible because this replica may have seen a failure while another one stored the opposite.
            Some(CohortVerdict::Released | CohortVerdict::Passed) => {
                state.decide(DecisionChange::Retry(cohort, target));
            }
            Some(CohortVerdict::Failed { tested, .. }) if tested.contains(&target.id) => {
                self.tested = Some(InCohort {
                    config: target.id,
                    cohort,
                });
            }
            _ => {}
        }
    }

    /// Takes the steps and the verdict of the cohort that has the target of the rollout.
    fn follow_cohort_of_rollout(
        &mut self,
        state: &mut GroupState,
        membership: &mut Membership,
        view: &View,
    ) {
        let Some(to) = state.rollout_target() else {
            membership.set_judged_alone(None);
            self.wait = None;
            if state.decisions().failed_in().is_none() {
                self.joined = None;
            }
            return;
        };
        let Some(cohort) = view.state.cohort_of(to) else {
            return;
        };
        if !membership.shares_rollout(state, view) {
            return;
        }
        if cohort.failure().is_some() {
            if let Some(change) = self.change_after_failure(state, cohort) {
                state.decide_on_rollout(to, change);
                self.follow_failed_cohort(state, view);
            }
            return;
        }
        if let Some(failure) = failure_of_labelled_canaries(state, cohort) {
            state.decide_on_rollout(to, failure);
            return;
        }
        let in_cohort = InCohort {
            config: to,
            cohort: cohort.id,
        };
        if cohort.verdict.is_none() {
            self.joined = Some(in_cohort);
            record_answer(state, cohort);
            take_steps(state, &cohort.rollout);
            return;
        }

        // The cohort has passed. That does not count for a configuration that returns later, which needs a new cohort. But the replica
        // may have been late or stopped, and its nodes may have the change from another one. A record would show that.
        let has_missed_cohort = state.has_only_derived_decisions()
            && !self.is_repeated_model
            && !state.archive.timeline.iter().any(|past| past.config == to);
        if has_missed_cohort || self.joined == Some(in_cohort) {
            // The ACKs of other groups do not cover a resource that only this group has, so `Conclude` checks the own answers.
            record_answer(state, cohort);
            let end = if cohort.is_skipped {
                RolloutChange::Complete
            } else {
                RolloutChange::Conclude
            };
            state.decide_on_rollout(to, end);
        }
    }

    /// The effect of a failed cohort on the rollout of the group. `None` while the group waits for its own canaries.
    fn change_after_failure(
        &mut self,
        state: &GroupState,
        cohort: &Cohort,
    ) -> Option<RolloutChange> {
        let rollout = state.decisions().rollout()?;
        let mut reason = cohort.failure()?.to_owned();
        // A health check and lost canaries compare nodes across the groups, so their failure applies to all groups.
        if cohort.nacked_in().is_none() {
            return Some(RolloutChange::FailShared(cohort.id, reason));
        }
        let canaries = own_canaries(state, rollout);
        let mut outcomes = canaries.iter().map(|canary| &canary.outcome);
        let has_nack = outcomes
            .clone()
            .any(|outcome| matches!(outcome, Outcome::Nacked(_)));
        if !has_nack {
            // The NACKs are from other groups. They only count if this group has no canary that answers.
            if may_leave_cohort(state) {
                let has_ack = outcomes.any(|outcome| *outcome == Outcome::Acked);
                if has_ack {
                    // A report makes all replicas judge the rollout for this group alone.
                    let replica = state.settings.replica;
                    return Some(RolloutChange::Report(replica, Report::default()));
                }
                let has_silent_canaries = !canaries.is_empty();
                if has_silent_canaries && self.keep_waiting(state, rollout.to) {
                    return None;
                }
            }
            if let Some(awaited) = cohort.waits_for() {
                reason.push_str("; the change waits for ");
                reason.push_str(&awaited);
            }
        }
        Some(RolloutChange::Nacked {
            reason,
            voters: None,
            cohort: Some(cohort.id),
        })
    }

    /// Starts or continues the wait for silent canaries. It lasts a quarter of the timeout, as in a step.
    fn keep_waiting(&mut self, state: &GroupState, config: ConfigId) -> bool {
        let now = state.settings.clock.elapsed();
        let since = match self.wait {
            Some(wait) if wait.config == config => wait.since,
            _ => now,
        };
        self.wait = Some(WaitForCanaries { config, since });
        let plan = state.settings.plan.as_ref();
        plan.is_none_or(|plan| now < since.saturating_add(plan.timeout / 4))
    }

    /// Starts a pass of the fleet if the group has news for it.
    pub(crate) fn announce(&mut self, state: &GroupState, membership: &Membership, view: &View) {
        let decisions = state.decisions();
        let config_for_cohort = membership.config_for_cohort(state, view);
        if config_for_cohort != self.announced_config {
            self.announced_config = config_for_cohort;
            state.fleet.has_other_members.notify_one();
        }
        let mut news = News {
            failed_in: decisions.failed_in(),
            model_after_test: self.tested.and_then(|_| state.model_id()),
            order: decisions.order().map_or(0, |order| order.id),
            votes_checksum: 0,
        };
        for suspect in &decisions.quarantine.0 {
            let votes = (suspect.finding.version as usize).wrapping_mul(suspect.voters.len());
            news.votes_checksum = news.votes_checksum.wrapping_add(votes);
        }
        if news != self.announced {
            self.announced = news;
            state.fleet.needs_pass.notify_one();
        }
    }

    /// Describes the group for a pass of the fleet.
    pub(crate) fn summarize(
        &mut self,
        state: &GroupState,
        membership: &Membership,
        view: &View,
        is_parked: bool,
    ) -> GroupSummary {
        let decisions = state.decisions();
        let model = state.archive.model();
        let chosen_in = state.streams.iter().filter_map(|stream| stream.chosen_in);
        let mut summary = GroupSummary {
            config: membership.config_for_cohort(state, view),
            has_base: decisions.base() != Some(ConfigId::UNKNOWN),
            is_first: state.archive.history.len() == 1 && decisions.decided().is_none(),
            first_step: chosen_in.min(),
            ..GroupSummary::default()
        };
        let arrived = model.map(|model| model.since);
        if let Some(since) = arrived.max(decisions.since()) {
            let now = state.settings.clock.time();
            summary.age = now.duration_since(since).unwrap_or_default();
        }
        if let Some(joined) = self.joined {
            if summary.config == Some(joined.config) {
                summary.joined = Some(joined.cohort);
            } else {
                summary.left = Some(joined.cohort);
            }
        }
        // A parked group gets no models, so its last one may be outdated.
        if !is_parked {
            summary.failed_in = decisions.failed_in();
        }
        if let Some(tested) = self.tested
            && model.is_some_and(|model| model.id != tested.config)
        {
            summary.corrected = Some(tested.cohort);
            self.tested = None;
        }
        if decisions.is_held_by_fleet() {
            summary.order = decisions.order().cloned();
        }
        if state.settings.sharing != Sharing::Never {
            for suspect in &decisions.quarantine.0 {
                let subject = VoteSubject::of(&suspect.finding);
                let voters = suspect.voters.keys().cloned().collect();
                summary.votes.push((subject, voters));
            }
        }
        summary
    }
}

/// A first model normally skips the steps. But its node may come from another replica, or start while the change is withheld.
fn enter_cohort_with_first_model(state: &mut GroupState, view: &View) {
    let has_record = state.revision.is_some_and(|revision| revision > 0);
    let is_new_group =
        state.archive.timeline.is_empty() && state.decisions().decided().is_none() && !has_record;
    if !is_new_group || !state.settings.shares_rollouts() {
        return;
    }
    let Some(model) = state.archive.model() else {
        return;
    };
    let Some(cohort) = view.withheld.cohort_of(model, &view.state) else {
        return;
    };
    let to = model.id;
    state.decide(DecisionChange::Enter(to));
    // The failed cohort may only share a resource with the model, so the group would not find it by its configuration.
    if let Some(reason) = view.state.cohort(cohort).and_then(Cohort::failure) {
        state.decide_on_rollout(to, RolloutChange::FailShared(cohort, reason.to_owned()));
    }
}

/// Whether the group may finish its rollout alone after NACKs in other groups.
fn may_leave_cohort(state: &GroupState) -> bool {
    state.settings.sharing == Sharing::SmallGroups && state.is_live() && state.can_judge_alone()
}

/// Whether some stream ACKs a configuration, and none NACKs it.
fn has_only_acks(state: &GroupState, config: ConfigId) -> bool {
    let mut has_ack = false;
    let now = state.settings.clock.elapsed();
    for stream in state.streams.iter() {
        match state.streams.outcome(stream, config, now) {
            Outcome::Acked => has_ack = true,
            Outcome::Nacked(_) => return false,
            Outcome::Waiting => {}
        }
    }
    has_ack
}

/// A canary of the group on this replica.
struct OwnCanary {
    outcome: Outcome,
    /// Whether the current step selects it by its attributes.
    is_labelled: bool,
}

fn own_canaries(state: &GroupState, rollout: &Rollout) -> Vec<OwnCanary> {
    let mut canaries = Vec::new();
    let Some(plan) = &state.settings.plan else {
        return canaries;
    };
    for stream in state.streams.steered() {
        if rollout.selects(plan, stream.ranked_in(rollout)) {
            canaries.push(OwnCanary {
                outcome: stream.outcome(rollout.to),
                is_labelled: stream.chosen_in == Some(rollout.step),
            });
        }
    }
    canaries
}

/// The canaries of other groups can pass a step whose labelled canaries in this group all NACK. The group does not follow them.
fn failure_of_labelled_canaries(state: &GroupState, cohort: &Cohort) -> Option<RolloutChange> {
    let rollout = state.decisions().rollout()?;
    let has_passed_step = cohort.rollout.step > rollout.step && !cohort.is_skipped;
    if !has_passed_step {
        return None;
    }
    let canaries = own_canaries(state, rollout);
    let labelled = canaries.iter().filter(|canary| canary.is_labelled);
    // NACKs sort last, so the least outcome is only a NACK if all are.
    let Outcome::Nacked(error) = labelled.map(|canary| &canary.outcome).min()? else {
        return None;
    };
    Some(RolloutChange::Nacked {
        reason: format!("all labelled canaries of the group NACKed: {error}"),
        voters: None,
        cohort: None,
    })
}

/// Writes into the decisions whether one node of this replica ACKs, or all NACK. Any replica can be the first to conclude the rollout,
/// even one without nodes, so the answers must be in the record by then.
fn record_answer(state: &mut GroupState, cohort: &Cohort) {
    let Some(rollout) = state.decisions().rollout() else {
        return;
    };
    let now = state.settings.clock.elapsed();
    let outcome = |stream| state.streams.outcome(stream, rollout.to, now);
    // ACKs sort first and NACKs last.
    let error = match state.streams.steered().map(outcome).min() {
        Some(Outcome::Acked) => None,
        Some(Outcome::Nacked(error)) => Some(error),
        Some(Outcome::Waiting) | None => return,
    };
    let replica = state.settings.replica;
    let is_nack = error.is_some();
    if rollout.is_nacked_on(replica) == Some(is_nack) {
        return;
    }
    // The record may have a NACK that this replica has not read, so an ACK always goes with the conclusion.
    let is_concluding = cohort.verdict.is_some();
    // Before that, an ACK only matters after a NACK. A valid change therefore costs no write.
    let matters_now = is_nack || rollout.has_answers();
    // A node that keeps changing its answer must not fill the ledger.
    if is_concluding || (matters_now && !state.has_pending_decisions()) {
        state.decide_on_rollout(rollout.to, RolloutChange::Answer(replica, error));
    }
}

/// Adds the canaries that the cohort has drafted from this group, and passes the steps that the cohort has passed.
fn take_steps(state: &mut GroupState, shared: &Rollout) {
    let Some(rollout) = state.decisions().rollout() else {
        return;
    };
    // These changes only take effect through the store. While they wait for it, each call would add them again.
    if !state.archive.ledger.is_current() {
        return;
    }
    let to = rollout.to;
    let mut changes = Vec::new();
    let mut place = rollout.drafted.len();
    for node in &shared.drafted {
        let is_missing = !rollout.drafted.contains(node);
        if is_missing && state.streams.iter().any(|stream| stream.node == *node) {
            let node = node.clone();
            changes.push(RolloutChange::Draft { place, node });
            place += 1;
        }
    }
    for step in rollout.step..shared.step {
        changes.push(RolloutChange::Pass(step));
    }
    for change in changes {
        state.decide_on_rollout(to, change);
    }
}

/// Whether two views differ in anything that the group reads. Add each newly read field here, or its change causes no pass of the group.
pub(crate) fn is_concerned(state: &GroupState, before: &View, after: &View) -> bool {
    // A group without a timeline has yet to compare its first model with the withheld changes.
    state.archive.timeline.is_empty()
        || CohortFacts::of(state, before) != CohortFacts::of(state, after)
        || before.state.last_order() != after.state.last_order()
        || before.state.released != after.state.released
        || before.state.quarantine_releases != after.state.quarantine_releases
        || before.read != after.read
        || before.quorums != after.quorums
}

/// All that a group reads of its own cohort.
#[derive(PartialEq)]
struct CohortFacts<'a> {
    id: ConfigId,
    step: usize,
    drafted: usize,
    verdict: Option<&'a CohortVerdict>,
    /// The cohort lists each node of the group, but only a quorum of them has an effect.
    lists_quorum: bool,
    is_judged: bool,
}

impl<'a> CohortFacts<'a> {
    fn of(state: &GroupState, view: &'a View) -> Option<Self> {
        let cohort = match state.rollout_target() {
            Some(to) => view.state.cohort_of(to)?,
            None => view.state.cohort(state.decisions().failed_in()?)?,
        };
        let key = state.archive.key;
        Some(Self {
            id: cohort.id,
            step: cohort.rollout.step,
            drafted: cohort.rollout.drafted.len(),
            verdict: cohort.verdict.as_ref(),
            lists_quorum: key.is_some_and(|key| cohort.voters(key) >= state.settings.quorum),
            is_judged: view.judged.contains(&cohort.id),
        })
    }
}
