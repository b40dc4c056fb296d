//! Connects the streams of a group with the judge of its rollout.
//!
//! A rollout changes the routes `r1` and `r2`, and its step selects the nodes `a` and `b`. Each pass builds a [`Tally`]: `a` has ACKed
//! and subscribes to `r1`, `b` has not answered, and `c` is no canary and subscribes to `r2`. The [`Judge`] adds the reports of the
//! other replicas, and returns the next change. Here it waits for `b`, and then drafts `c` if no canary has tested `r2`.
//!
//! A group that shares its rollout has no judge. The pass of the fleet adds its streams to the tally of the cohort, which
//! `coordinator/running.rs` passes to another `Judge`. A new condition for a step must work with both tallies.

use std::sync::Arc;
use std::time::Duration;

use portolan_core::Resource;
use portolan_core::well_known::CLUSTER;

use super::fleet::membership::Membership;
use super::state::GroupState;
use super::stream::{Stream, SubscribedChanges};
use crate::configuration::ConfigId;
use crate::rollout::plan::{Canary, RolloutPlan};
use crate::rollout::{
    Common, Judge, Outcome, Presence, RankedNode, Report, Rollout, RolloutChange, Subscriber, Tally,
};

/// The ended streams that can wait for a judge, which takes them every few seconds. The judge does not learn of further ones.
const MAX_ENDED: usize = 16_384;

/// The share of this replica in the rollout of a group. The replicas agree on the rest through [`Rollout`].
#[derive(Debug, Default)]
pub(crate) struct GroupRollout {
    judge: Option<Judge>,
    /// The streams that ended since the last tally. The judge needs them to keep the slots of the nodes that have left.
    ended: Vec<EndedStream>,
    /// `None` if this replica lacks the base or the target. Its streams then add no bits to the coverage, so they require no test.
    change: Option<Change>,
}

#[derive(Debug)]
struct EndedStream {
    node: String,
    chosen_in: Option<usize>,
    opened: Duration,
    had_change: bool,
}

/// The new and changed resources between two configurations.
#[derive(Debug)]
struct Change {
    base: ConfigId,
    to: ConfigId,
    resources: Vec<Resource>,
}

impl GroupRollout {
    /// Continues the rollout, unless the group shares it. Returns the input of a health check that must start.
    ///
    /// A replica whose model is the target judges the step. Any other one is a *watcher*: it only reports that the group is large, or
    /// replaces a target that no replica reports on.
    pub(crate) fn advance(
        &mut self,
        state: &mut GroupState,
        membership: &mut Membership,
        group: &str,
        now: Duration,
    ) -> Option<Canary> {
        let rollout = match state.decisions().rollout() {
            Some(rollout) if state.is_up_to_date() => rollout.clone(),
            _ => {
                *self = Self::default();
                return None;
            }
        };
        let settings = Arc::clone(&state.settings);
        let view = state.fleet.view();
        let model = state.target()?;
        // Only a replica whose model is the target can send it to canaries. Any other replica only watches the rollout.
        let plan = settings.plan.as_ref().filter(|_| model.id == rollout.to);
        // The judges of a cohort write no reports into the record of the group, so a watcher must not take it for abandoned.
        let cohort = view.state.cohort_of(rollout.to);
        let is_cohort_judged = cohort.is_some_and(|cohort| view.judged.contains(&cohort.id));
        if membership.shares_rollout(state, &view) && (plan.is_some() || is_cohort_judged) {
            self.judge = None;
            return None;
        }
        membership.set_judged_alone(plan.map(|_| rollout.to));

        let mut tally = Tally::default();
        self.add_to_tally(state, group, &rollout, None, &mut tally);
        let judge = Judge::of(&mut self.judge, &rollout, now);
        let mut change = None;
        let mut health_check = None;
        if let Some(plan) = plan {
            // No other process takes part in a rollout without a record.
            if !settings.is_shared && state.archive.ledger.is_local() {
                judge.report_slots_at_once(now);
            }
            let mut observed = tally.observed(settings.quorum);
            observed.is_isolated = state.is_isolated();
            change = judge.judge(&rollout, observed, plan, &settings, now);
            if plan.health_check.is_some() && tally.has_acks() && judge.is_check_due(now) {
                judge.check_started(&tally.acked, now);
                health_check = Some(tally.canary(rollout.step, None));
            }
        } else if settings.shares_rollouts()
            && !membership.shares_rollout(state, &view)
            && !rollout.has_reports()
        {
            // The group is large here, but the replicas with the model may have few of its nodes. A report keeps them from taking
            // the verdict of a cohort.
            change = Some(RolloutChange::Report(settings.replica, Report::default()));
        } else if judge.is_abandoned(now)
            && state.store_error.is_none()
            && state.decisions().history.is_empty()
        {
            // The replicas with the target have stopped, so the model of this one takes its place. A record with a history has
            // left that model, and waits for a new one or for an operator.
            change = Some(RolloutChange::Replace(model));
        }
        if let Some(change) = change
            && may_decide(state, &change)
        {
            state.decide_on_rollout(rollout.to, change);
        }
        health_check
    }

    pub(crate) fn judge(&self) -> Option<&Judge> {
        self.judge.as_ref()
    }

    pub(crate) fn health_checked(&mut self, result: Result<(), String>) {
        if let Some(judge) = &mut self.judge {
            judge.checked(result);
        }
    }

    /// A change can crash a proxy between two passes, so the judge cannot find all losses by counting.
    pub(crate) fn stream_ended(&mut self, state: &GroupState, stream: &Stream) {
        let Some(to) = state.rollout_target() else {
            return;
        };
        if stream.is_steered() && !stream.is_poll && self.ended.len() < MAX_ENDED {
            self.ended.push(EndedStream {
                node: stream.node.clone(),
                chosen_in: stream.chosen_in,
                opened: stream.opened,
                had_change: stream.loaded_config() == Some(to),
            });
        }
    }

    /// Adds the streams to the tally of a cohort. Canaries of a step that the group has not taken yet count as waiting.
    pub(crate) fn add_to_shared_tally(
        &mut self,
        state: &mut GroupState,
        group: &str,
        shared: &Rollout,
        common: &Common,
        tally: &mut Tally,
    ) {
        // The coordinator only calls this for a group with a rollout, so the check is defensive.
        if let Some(own) = state.decisions().rollout() {
            let rollout = own.following(shared);
            self.add_to_tally(state, group, &rollout, Some(common), tally);
        }
    }

    /// The [names](Common::name) of the resources that the rollout changes.
    pub(crate) fn changed_names(&mut self, state: &GroupState) -> Vec<u64> {
        if let Some(to) = state.rollout_target() {
            self.update_change(state, to);
        }
        match &self.change {
            Some(change) => change.resources.iter().map(Common::name).collect(),
            None => Vec::new(),
        }
    }

    fn add_to_tally(
        &mut self,
        state: &mut GroupState,
        group: &str,
        rollout: &Rollout,
        common: Option<&Common>,
        tally: &mut Tally,
    ) {
        if !state.streams.is_empty() {
            self.update_change(state, rollout.to);
        }
        let ended = std::mem::take(&mut self.ended);
        let Some(plan) = &state.settings.plan else {
            return;
        };
        for stream in ended {
            let node = RankedNode {
                id: &stream.node,
                chosen_in: stream.chosen_in,
                rank: rollout.rank(&stream.node),
            };
            let is_canary = rollout.selects(plan, node);
            // The change cannot have crashed a canary that left before it got the change.
            if is_canary && !stream.had_change {
                continue;
            }
            let presence = Presence {
                is_canary,
                opened: stream.opened,
                soaks_since: None,
            };
            tally.add_ended(stream.node, presence);
        }
        for stream in state.streams.iter_mut() {
            if !stream.is_steered() {
                continue;
            }
            match &self.change {
                Some(change) => change.update_subscribed(stream, common),
                None => stream.subscribed_changes = None,
            }
        }
        let now = state.settings.clock.elapsed();
        for stream in state.streams.steered() {
            let outcome = state.streams.outcome(stream, rollout.to, now);
            add_stream(stream, outcome, group, rollout, plan, tally);
        }
    }

    /// Compares the target with the base, unless that is done. There is no result if this replica lacks one of them.
    fn update_change(&mut self, state: &GroupState, to: ConfigId) {
        let base = state.decisions().base().unwrap_or(to);
        if let Some(change) = &self.change
            && change.base == base
            && change.to == to
        {
            return;
        }
        self.change = match (state.archive.filled(base), state.archive.filled(to)) {
            (Some(old), Some(new)) => Some(Change {
                base,
                to,
                resources: state.settings.types.changed(&new, &old),
            }),
            _ => None,
        };
    }
}

impl Change {
    /// Finds the changed resources to which a stream subscribes. The ACK of a canary does not count for other resources.
    fn update_subscribed(&self, stream: &mut Stream, common: Option<&Common>) {
        // In a cohort, the bits also depend on the other groups.
        let groups = common.map_or(0, |common| common.key);
        let key = [self.base, ConfigId(self.to.0 ^ groups)];
        if let Some(known) = stream.subscribed_changes
            && known.key == key
        {
            return;
        }
        let mut bits = 0;
        for (index, resource) in self.resources.iter().enumerate() {
            if stream.subscriptions.includes(resource) {
                bits |= match common {
                    Some(common) => common.bit(resource),
                    None => 1 << (index % 64),
                };
            }
        }
        stream.subscribed_changes = Some(SubscribedChanges { key, bits });
    }
}

/// Whether the decisions that the judge has seen are recent enough for a change.
fn may_decide(state: &GroupState, change: &RolloutChange) -> bool {
    // The store fails, but no other replica depends on it.
    let is_alone = state.archive.ledger.is_alone();
    match change {
        // Only a failure is certain without the newest decisions.
        RolloutChange::Fail(_) | RolloutChange::Nacked { .. } => true,
        // Reports are for other replicas, and must not pile up in the ledger.
        RolloutChange::Report(..) => !state.has_pending_decisions() && !is_alone,
        _ => !state.has_pending_decisions() || is_alone,
    }
}

fn add_stream(
    stream: &Stream,
    outcome: Outcome,
    group: &str,
    rollout: &Rollout,
    plan: &RolloutPlan,
    tally: &mut Tally,
) {
    let subscriber = Subscriber {
        node: &stream.node,
        voter: &stream.voter,
        resources: stream.subscribed_changes.map_or(0, |changes| changes.bits),
        is_labelled: stream.chosen_in == Some(rollout.step),
        is_starting: stream.is_starting(),
    };
    let node = stream.ranked_in(rollout);
    let mut presence = Presence {
        is_canary: rollout.selects(plan, node),
        opened: stream.opened,
        soaks_since: Some(stream.loaded_since),
    };
    if stream.is_poll {
        // Each request of a polling client is a new stream, which must not look like a reconnect.
        presence.opened = Duration::ZERO;
    }
    if !presence.is_canary {
        tally.add_present(&stream.node, presence);
        tally.add_other(&subscriber, node.rank);
        return;
    }
    if outcome == Outcome::Waiting {
        presence.soaks_since = None;
    }
    tally.add_present(&stream.node, presence);
    if outcome == Outcome::Acked
        && let Some(answer) = &stream.answer
        && let Some(clusters) = answer.permitted.set(&CLUSTER)
    {
        tally.add_clusters(clusters);
    }
    tally.add_canary(&subscriber, outcome, group, rollout.to);
}

/// Adds the nodes of a group that started during a shared rollout. They have the change, so they can succeed lost canaries.
pub(crate) fn add_successors(state: &GroupState, step: usize, tally: &mut Tally) {
    let (Some(plan), Some(model)) = (&state.settings.plan, state.model_id()) else {
        return;
    };
    // Any node can succeed a canary that a share has selected. The successor of a labelled canary needs the label.
    let has_share = plan.through(step).iter().any(|step| step.share().is_some());
    let now = state.settings.clock.elapsed();
    for stream in state.streams.steered() {
        let has_label = stream.chosen_in.is_some_and(|first| first <= step);
        if !has_share && !has_label {
            continue;
        }
        let has_acked = state.streams.outcome(stream, model, now) == Outcome::Acked;
        let presence = Presence {
            is_canary: true,
            // The node counts as one that arrived after the step began.
            opened: Duration::MAX,
            soaks_since: has_acked.then_some(stream.loaded_since),
        };
        tally.add_present(&stream.node, presence);
    }
}
