//! Connects the streams of a group with the judge of its rollout.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::state::Group;
use super::stream::Stream;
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
    pub(super) fn is_canary(&self, stream: &Stream) -> bool {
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
            .filter(|_| !self.is_provisional())
        else {
            self.judge = None;
            return None;
        };
        let target = self.target()?;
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
        // Only a failure is certain without the newest decisions.
        let is_current = self.archive.ledger.pending().is_empty();
        if let Some(change) =
            change.filter(|change| is_current || matches!(change, RolloutChange::Fail(_)))
        {
            self.decide(Change::Rollout(rollout.to, change));
        }
        checks.then(|| Canary {
            group: name.to_owned(),
            config: rollout.to,
            step: rollout.step + 1,
            nodes: nodes.into_iter().collect(),
        })
    }

    /// Also returns the nodes that ACKed.
    fn observe(&self, rollout: &Rollout) -> (Observed, BTreeSet<String>) {
        let streams = self.streams.values().filter(|stream| stream.is_steered());
        let (canaries, others): (Vec<_>, Vec<_>) =
            streams.partition(|stream| self.is_canary(stream));
        let (mut outcomes, mut nodes) = (BTreeMap::new(), BTreeSet::new());
        for stream in canaries {
            let is_loaded = stream
                .loaded
                .as_ref()
                .is_some_and(|loaded| loaded.origin == rollout.to);
            let outcome = match stream.answer.as_ref().filter(|_| is_loaded) {
                Some(answer) => match answer
                    .nacked
                    .iter()
                    .find(|url| !answer.delayed.contains(url))
                {
                    Some(url) => Outcome::Nacked(stream.error(url)),
                    None if answer.delayed.is_empty() => Outcome::Acked,
                    None => Outcome::Waiting,
                },
                None => Outcome::Waiting,
            };
            nodes.extend((outcome == Outcome::Acked).then(|| stream.node.clone()));
            if outcomes
                .get(&stream.voter)
                .is_none_or(|other| *other < outcome)
            {
                outcomes.insert(&stream.voter, outcome);
            }
        }
        let others = others
            .into_iter()
            .filter(|stream| !outcomes.contains_key(&stream.voter));
        let candidate = others
            .map(|stream| &stream.node)
            .min_by_key(|node| rollout.rank(node));
        let mut observed = Observed {
            candidate: candidate.cloned(),
            is_isolated: self.store_error.is_some(),
            ..Observed::default()
        };
        let report = &mut observed.report;
        for (voter, outcome) in outcomes {
            match outcome {
                Outcome::Acked => report.acked += 1,
                Outcome::Waiting => report.waiting += 1,
                Outcome::Nacked(error) if report.nacked.len() < self.settings.quorum => {
                    report.nacked.insert(voter.clone());
                    report.error = error;
                }
                Outcome::Nacked(_) => {}
            }
        }
        (observed, nodes)
    }
}
