//! Connects the streams of a group with the judge of its rollout.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use portolan_core::Resource;

use super::state::Group;
use super::stream::Stream;
use crate::config::{ConfigId, changed};
use crate::decisions::Change;
use crate::plan::Canary;
use crate::rollout::{Judge, Observed, Rollout, RolloutChange};

/// A voter has the greatest outcome of its streams.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Acked,
    Waiting,
    Nacked(String),
}

impl Group {
    fn is_canary(&self, stream: &Stream) -> bool {
        let rollout = self.decisions().rollout().zip(self.settings.plan.as_ref());
        rollout.is_some_and(|(rollout, plan)| rollout.selects(plan, &stream.node, stream.chosen_in))
    }

    /// Continues the rollout. Returns the input of a health check that must start.
    pub(crate) fn roll_out(&mut self, name: &str, now: Duration) -> Option<Canary> {
        let settings = Arc::clone(&self.settings);
        let Some(rollout) = self
            .decisions()
            .rollout()
            .cloned()
            .filter(|_| self.is_live() && self.knows_decisions())
        else {
            (self.judge, self.change) = (None, None);
            return None;
        };
        let target = self.target()?;
        self.update_interests(&rollout);
        let (observed, nodes) = self.observe(&rollout);
        let judge = Judge::of(&mut self.judge, &rollout, now);
        let plan = settings.plan.as_ref().filter(|_| target.id == rollout.to);
        let change = match plan {
            Some(plan) => judge.judge(&rollout, observed, plan, &settings, now),
            None => (judge.is_abandoned(now) && self.store_error.is_none())
                .then_some(RolloutChange::Replace(target)),
        };
        let checks = plan.is_some_and(|plan| plan.health_check.is_some())
            && !nodes.is_empty()
            && judge.start_check(now);
        let ledger = &self.archive.ledger;
        let is_due = |change: &RolloutChange| match change {
            // Only a failure is certain without the newest decisions.
            RolloutChange::Fail(_) => true,
            RolloutChange::Report(..) => ledger.pending().is_empty() && !ledger.is_alone(),
            _ => ledger.pending().is_empty() || ledger.is_alone(),
        };
        if let Some(change) = change.filter(is_due) {
            self.decide(Change::Rollout(rollout.to, change));
        }
        checks.then(|| Canary {
            group: name.to_owned(),
            config: rollout.to,
            step: rollout.step + 1,
            nodes: nodes.into_iter().collect(),
        })
    }

    /// Finds the changed resources to which each stream subscribes. The ACK of a canary does not count for other resources.
    fn update_interests(&mut self, rollout: &Rollout) {
        let ids = [self.decisions().base().unwrap_or(rollout.to), rollout.to];
        if self.streams.is_empty() {
            return;
        }
        if self.change.as_ref().is_none_or(|(known, _)| *known != ids) {
            let [old, new] = ids.map(|id: ConfigId| self.archive.filled(id));
            self.change = old.zip(new).map(|(old, new)| (ids, changed(&new, &old)));
        }
        let Some((_, resources)) = &self.change else {
            return self
                .streams
                .values_mut()
                .for_each(|stream| stream.interest = None);
        };
        for stream in self.streams.values_mut() {
            if stream.interest.is_none_or(|(known, _)| known != ids) {
                let bit = |(at, resource): (usize, &Resource)| {
                    u64::from(stream.subscriptions.includes(resource)) << (at % 64)
                };
                stream.interest = Some((
                    ids,
                    resources
                        .iter()
                        .enumerate()
                        .map(bit)
                        .fold(0, |bits, bit| bits | bit),
                ));
            }
        }
    }

    /// Also returns the nodes that ACKed.
    fn observe(&self, rollout: &Rollout) -> (Observed, BTreeSet<String>) {
        let interest = |stream: &Stream| stream.interest.map_or(0, |(_, resources)| resources);
        let streams = self.streams.values().filter(|stream| stream.is_steered());
        let (canaries, others): (Vec<_>, Vec<_>) =
            streams.partition(|stream| self.is_canary(stream));
        let (mut outcomes, mut nodes) = (BTreeMap::new(), BTreeSet::new());
        for stream in canaries {
            let outcome = Outcome::of(stream, rollout.to);
            nodes.extend((outcome == Outcome::Acked).then(|| stream.node.clone()));
            let (greatest, resources) =
                outcomes.entry(&stream.voter).or_insert((Outcome::Acked, 0));
            *resources |= interest(stream);
            if *greatest < outcome {
                *greatest = outcome;
            }
        }
        let mut observed = Observed {
            is_isolated: self.store_error.is_some() && self.settings.is_shared,
            ..Observed::default()
        };
        let report = &mut observed.report;
        for stream in others
            .into_iter()
            .filter(|stream| !outcomes.contains_key(&stream.voter))
        {
            report.coverage.others |= interest(stream);
            let (rank, next) = (
                rollout.rank(&stream.node),
                observed.candidates.get(&interest(stream)),
            );
            if next.is_none_or(|(next, _)| rank < *next) {
                observed
                    .candidates
                    .insert(interest(stream), (rank, stream.node.clone()));
            }
        }
        for (voter, (outcome, resources)) in outcomes {
            match outcome {
                Outcome::Acked => {
                    report.acked += 1;
                    report.coverage.acked |= resources;
                }
                Outcome::Waiting => report.waiting += 1,
                Outcome::Nacked(error) => {
                    report.coverage.nacked |= resources;
                    if report.nacked.len() < self.settings.quorum {
                        report.nacked.insert(voter.clone());
                        report.error = error;
                    }
                }
            }
        }
        (observed, nodes)
    }
}

impl Outcome {
    fn of(stream: &Stream, config: ConfigId) -> Self {
        let is_loaded = stream
            .loaded
            .as_ref()
            .is_some_and(|loaded| loaded.origin == config);
        let Some(answer) = stream.answer.as_ref().filter(|_| is_loaded) else {
            return Self::Waiting;
        };
        match answer.first_nacked() {
            Some(url) => Self::Nacked(stream.error(url)),
            None if answer.delayed.is_empty() => Self::Acked,
            None => Self::Waiting,
        }
    }
}
