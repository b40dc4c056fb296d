//! Connects the streams of a group with the judge of its rollout.

use std::sync::Arc;
use std::time::Duration;

use portolan_core::Resource;
use portolan_core::internal::text::cut;
use portolan_core::well_known::{CLUSTER, SECRET};

use super::answer::BrokenSecret;
use super::state::Group;
use super::stream::{Ended, Stream};
use crate::config::ConfigId;
use crate::decisions::DecisionChange;
use crate::plan::Canary;
use crate::rollout::{
    Common, Judge, Outcome, Presence, Report, Rollout, RolloutChange, Subscriber, Tally,
};

/// The ended streams that can wait for a judge, which takes them several times a second.
const MAX_ENDED: usize = 16_384;
/// The bytes of a name in an error, which reaches the store.
const MAX_SECRET_NAME: usize = 160;

impl Group {
    /// Continues the rollout, unless the group shares it. Returns the input of a health check that must start.
    pub(crate) fn roll_out(&mut self, name: &str, now: Duration) -> Option<Canary> {
        let (settings, view) = (Arc::clone(&self.settings), self.fleet.view());
        let Some(rollout) = self
            .decisions()
            .rollout()
            .cloned()
            .filter(|_| self.is_live() && self.knows_decisions())
        else {
            (self.judge, self.change, self.ended) = (None, None, Vec::new());
            return None;
        };
        let target = self.target()?;
        let plan = settings.plan.as_ref().filter(|_| target.id == rollout.to);
        // The replicas that judge a shared rollout write no reports into the record of the group.
        let cohort = view.state.cohort_of(rollout.to);
        let is_judged = cohort.is_some_and(|cohort| view.judged.contains(&cohort.id));
        if self.shares_rollout(&view) && (plan.is_some() || is_judged) {
            self.judge = None;
            return None;
        }
        self.membership.own = plan.map(|_| rollout.to);
        let mut tally = Tally::default();
        self.observe(name, &rollout, None, &mut tally);
        let mut observed = tally.observed(settings.quorum);
        observed.is_isolated = self.store_error.is_some() && settings.is_shared;
        // The replicas with the model may have few nodes of the group. They must not take the verdict of a cohort meanwhile.
        let claims =
            settings.shares_rollouts() && !self.shares_rollout(&view) && !rollout.has_reports();
        let judge = Judge::of(&mut self.judge, &rollout, now);
        let change = match plan {
            Some(plan) => judge.judge(&rollout, observed, plan, &settings, now),
            None if claims => Some(RolloutChange::Report(settings.replica, Report::default())),
            None => (judge.is_abandoned(now) && self.store_error.is_none())
                .then_some(RolloutChange::Replace(target)),
        };
        let checks = plan.is_some_and(|plan| plan.health_check.is_some())
            && tally.has_acks()
            && judge.start_check(&tally.acked, now);
        let ledger = &self.archive.ledger;
        let is_due = |change: &RolloutChange| match change {
            // Only a failure is certain without the newest decisions.
            RolloutChange::Fail(_) | RolloutChange::Nacked { .. } => true,
            RolloutChange::Report(..) => ledger.pending().is_empty() && !ledger.is_alone(),
            _ => ledger.pending().is_empty() || ledger.is_alone(),
        };
        if let Some(change) = change.filter(is_due) {
            self.decide(DecisionChange::Rollout(rollout.to, change));
        }
        checks.then(|| tally.canary(rollout.step, None))
    }

    /// Adds the streams to the tally of a shared rollout. Canaries of a step that the group has not taken yet count as waiting.
    pub(crate) fn observe_shared(
        &mut self,
        name: &str,
        shared: &Rollout,
        common: &Common,
        tally: &mut Tally,
    ) {
        if let Some(rollout) = self.decisions().rollout().map(|own| own.following(shared)) {
            self.observe(name, &rollout, Some(common), tally);
        }
    }

    /// Adds the nodes of a group that started during a shared rollout. They have the change, so they can succeed lost canaries.
    pub(crate) fn observe_successors(&self, step: usize, tally: &mut Tally) {
        let (Some(plan), Some(model)) = (&self.settings.plan, self.archive.model()) else {
            return;
        };
        let is_drawn = plan.through(step).iter().any(|it| it.share().is_some());
        for stream in self.streams.values().filter(|it| it.is_steered()) {
            if is_drawn || stream.chosen_in.is_some_and(|first| first <= step) {
                let has_acked = outcome(stream, model.id) == Outcome::Acked;
                let presence = Presence {
                    is_canary: true,
                    opened: Duration::MAX,
                    soaks_since: has_acked.then_some(stream.loaded_since),
                };
                tally.add_present(&stream.node, presence);
            }
        }
    }

    /// A change can crash a proxy between two passes, so the judge cannot find all losses by counting.
    pub(super) fn note_ended(&mut self, stream: &Stream) {
        let to = self.decisions().rollout().map(|it| it.to);
        if to.is_some() && stream.is_steered() && !stream.is_poll && self.ended.len() < MAX_ENDED {
            self.ended.push(Ended {
                node: stream.node.clone(),
                chosen_in: stream.chosen_in,
                opened: stream.opened,
                had_change: stream.loaded.as_ref().map(|it| it.origin) == to,
            });
        }
    }

    /// The answers of this replica's canaries, each with the step that selects it by its attributes.
    pub(super) fn canaries(&self, rollout: &Rollout) -> Vec<(Outcome, Option<usize>)> {
        let is_canary = |it: &&Stream| {
            let plan = self.settings.plan.as_ref().filter(|_| it.is_steered());
            plan.is_some_and(|plan| rollout.selects(plan, &it.node, it.chosen_in))
        };
        let canaries = self.streams.values().filter(is_canary);
        Vec::from_iter(canaries.map(|it| (outcome(it, rollout.to), it.chosen_in)))
    }

    /// The answer of this replica's nodes to a configuration: `Acked` if one ACKs, and `Nacked` if all NACK.
    pub(super) fn answer(&self, config: ConfigId) -> Outcome {
        let streams = self.streams.values().filter(|it| it.is_steered());
        let outcomes = streams.map(|stream| outcome(stream, config));
        outcomes.min().unwrap_or(Outcome::Waiting)
    }

    /// The [names](Common::name) of the resources that the rollout changes.
    pub(crate) fn changed_names(&mut self) -> Vec<u64> {
        self.update_change();
        let resources = self.change.iter().flat_map(|(_, resources)| resources);
        resources.map(Common::name).collect()
    }

    fn update_change(&mut self) -> Option<[ConfigId; 2]> {
        let to = self.decisions().rollout()?.to;
        let ids = [self.decisions().base().unwrap_or(to), to];
        if self.change.as_ref().is_none_or(|(known, _)| *known != ids) {
            let [old, new] = ids.map(|id: ConfigId| self.archive.filled(id));
            self.change = old
                .zip(new)
                .map(|(old, new)| (ids, self.settings.types.changed(&new, &old)));
        }
        Some(ids)
    }

    /// Finds the changed resources to which each stream subscribes. The ACK of a canary does not count for other resources.
    fn update_interests(&mut self, common: Option<&Common>) {
        let (Some([base, to]), Some((_, resources))) = (self.update_change(), &self.change) else {
            return self
                .streams
                .values_mut()
                .for_each(|stream| stream.interest = None);
        };
        let key = [base, ConfigId(to.0 ^ common.map_or(0, |common| common.key))];
        for stream in self.streams.values_mut() {
            if stream.interest.is_none_or(|(known, _)| known != key) {
                let bit = |(at, resource): (usize, &Resource)| match common {
                    _ if !stream.subscriptions.includes(resource) => 0,
                    Some(common) => common.bit(resource),
                    None => 1 << (at % 64),
                };
                let bits = resources.iter().enumerate().map(bit);
                stream.interest = Some((key, bits.fold(0, |bits, bit| bits | bit)));
            }
        }
    }

    fn observe(
        &mut self,
        name: &str,
        rollout: &Rollout,
        common: Option<&Common>,
        tally: &mut Tally,
    ) {
        if !self.streams.is_empty() {
            self.update_interests(common);
        }
        let ended = std::mem::take(&mut self.ended);
        let Some(plan) = &self.settings.plan else {
            return;
        };
        for ended in ended {
            let presence = Presence {
                is_canary: rollout.selects(plan, &ended.node, ended.chosen_in),
                opened: ended.opened,
                soaks_since: None,
            };
            if ended.had_change || !presence.is_canary {
                tally.add_ended(ended.node, presence);
            }
        }
        for stream in self.streams.values().filter(|stream| stream.is_steered()) {
            let subscriber = Subscriber {
                node: &stream.node,
                voter: &stream.voter,
                resources: stream.interest.map_or(0, |(_, resources)| resources),
                is_labelled: stream.chosen_in == Some(rollout.step),
            };
            let is_canary = rollout.selects(plan, &stream.node, stream.chosen_in);
            let outcome = is_canary.then(|| outcome(stream, rollout.to));
            let presence = Presence {
                is_canary,
                // Each request of a polling client is a new stream.
                opened: if stream.is_poll {
                    Duration::ZERO
                } else {
                    stream.opened
                },
                soaks_since: (outcome != Some(Outcome::Waiting)).then_some(stream.loaded_since),
            };
            tally.add_present(&stream.node, presence);
            if outcome == Some(Outcome::Acked)
                && let Some(answer) = &stream.answer
                && let Some(clusters) = answer.permitted.set(&CLUSTER)
            {
                tally.add_clusters(clusters);
            }
            match outcome {
                Some(outcome) => tally.add_canary(&subscriber, outcome, name, rollout.to),
                None => tally.add_other(&subscriber, rollout.rank(&stream.node)),
            }
        }
    }
}

pub(super) fn outcome(stream: &Stream, config: ConfigId) -> Outcome {
    let loaded = stream.loaded.as_ref().filter(|_| !stream.has_probe);
    let is_loaded = loaded.is_some_and(|loaded| loaded.origin == config);
    let Some(answer) = stream.answer.as_ref().filter(|_| is_loaded) else {
        return Outcome::Waiting;
    };
    match (answer.first_nacked(), &answer.replacing_secret) {
        (Some(url), _) => Outcome::Nacked(stream.error(url)),
        (None, Some(BrokenSecret::Missing(name))) => Outcome::Nacked(format!(
            "the secret {:?} is not published; publish it, and then release the group",
            cut(name, MAX_SECRET_NAME)
        )),
        (None, Some(BrokenSecret::Nacked(name))) => Outcome::Nacked(format!(
            "the secret {:?}, whose correction needs a release of the group: {}",
            cut(name, MAX_SECRET_NAME),
            stream.error(&SECRET)
        )),
        _ if answer.delayed.is_empty() => Outcome::Acked,
        _ => Outcome::Waiting,
    }
}
