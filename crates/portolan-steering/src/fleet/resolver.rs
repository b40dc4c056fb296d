//! Finds the configuration that each group had at a label or a time.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::time::{Duration, SystemTime};

use super::order::Order;
use crate::archive::Period;
use crate::clock::is_step;
use crate::configuration::ConfigId;

/// The labels that a replica remembers in addition to those with which configurations appeared.
const MAX_LABELS: usize = 4096;
/// A new group can get a model this much earlier than the first other group.
const TRANSLATION: Duration = Duration::from_secs(1);

/// The first arrival of the newest labels.
#[derive(Debug, Default)]
pub(crate) struct Labels {
    times: HashMap<String, SystemTime>,
    order: VecDeque<String>,
    /// The time of the boot, by the setting of the wall clock that `times` have.
    boot: Option<SystemTime>,
}

impl Labels {
    /// Moves the times after a step of the wall clock, as the archives move theirs. Must run before each use.
    pub(super) fn follow_clock(&mut self, boot: SystemTime) {
        let old_boot = *self.boot.get_or_insert(boot);
        if !is_step(old_boot, boot) {
            return;
        }
        for time in self.times.values_mut() {
            *time = boot + time.duration_since(old_boot).unwrap_or_default();
        }
        self.boot = Some(boot);
    }

    pub(super) fn add(&mut self, label: &str, now: SystemTime) {
        if !self.times.contains_key(label) {
            self.times.insert(label.to_owned(), now);
            self.order.push_back(label.to_owned());
        }
        for oldest in self
            .order
            .drain(..self.order.len().saturating_sub(MAX_LABELS))
        {
            self.times.remove(&oldest);
        }
    }
}

/// The past of a group.
#[derive(Debug)]
pub(crate) struct Past {
    pub(crate) timeline: Vec<Period>,
    /// The times at which the model changed.
    pub(crate) changes: Vec<SystemTime>,
}

/// An order with all that a replica knew about its revision when the order arrived.
#[derive(Debug, PartialEq)]
pub(crate) struct Resolver {
    pub(crate) order: Order,
    labels: HashMap<String, SystemTime>,
    /// No group changed between the revision and this time, so a group that started meanwhile has the revision too.
    unchanged_until: Option<SystemTime>,
    /// The configurations that groups had at the revision.
    targets: BTreeSet<ConfigId>,
}

impl Resolver {
    /// `started` is the start of this process.
    pub(super) fn new(order: Order, labels: &Labels, started: SystemTime, pasts: &[Past]) -> Self {
        let mut labels = labels.times.clone();
        for period in pasts.iter().flat_map(|past| &past.timeline) {
            if let Some(label) = &period.label {
                let first = labels.entry(label.clone()).or_insert(period.born);
                *first = period.born.min(*first);
            }
        }
        let mut resolver = Self {
            order,
            labels,
            unchanged_until: None,
            targets: BTreeSet::new(),
        };
        let changes = pasts.iter().filter_map(|past| {
            let born = resolver.period(&past.timeline)?.born;
            let next = past.changes.iter().filter(|at| **at > born).min()?;
            // After a restart, a group only gets the model when one of its nodes connects.
            Some(if born < started {
                started.min(*next)
            } else {
                *next
            })
        });
        resolver.unchanged_until = changes.min().and_then(|at| at.checked_sub(TRANSLATION));
        resolver.targets = pasts
            .iter()
            .filter_map(|past| resolver.recorded(&past.timeline))
            .collect();
        resolver
    }

    /// A time at which the label was current, or `None` if this replica does not know the label.
    pub(crate) fn time_of_label(&self) -> Option<SystemTime> {
        let first = *self.labels.get(self.order.label.as_ref()?)?;
        // Other replicas got this model and the next one a little earlier or later.
        let end = self.unchanged_until.unwrap_or(self.order.time);
        Some(first + end.duration_since(first).unwrap_or_default() / 2)
    }

    /// The configuration of a group at the revision, if this replica knows it.
    pub(crate) fn target(
        &self,
        timeline: &[Period],
        model: ConfigId,
        label: Option<&str>,
    ) -> Option<ConfigId> {
        let has_label =
            timeline.is_empty() && label.is_some() && label == self.order.label.as_deref();
        let is_approved = has_label || self.targets.contains(&model);
        self.recorded(timeline)
            .or_else(|| is_approved.then_some(model))
    }

    fn recorded(&self, timeline: &[Period]) -> Option<ConfigId> {
        let first = timeline
            .first()
            .filter(|first| first.is_first && Some(first.born) < self.unchanged_until);
        Some(self.period(timeline).or(first)?.config)
    }

    fn period<'a>(&self, timeline: &'a [Period]) -> Option<&'a Period> {
        let arrival = |label: &Option<String>| self.labels.get(label.as_ref()?).copied();
        let Some(limit) = arrival(&self.order.label) else {
            return timeline
                .iter()
                .rfind(|period| period.since <= self.order.time);
        };
        // The label orders the models, because a model reaches its groups at different times.
        let rank = |period: &&Period| arrival(&period.label).unwrap_or(period.born);
        timeline
            .iter()
            .filter(|period| rank(period) <= limit)
            .max_by_key(rank)
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    #[test]
    fn the_arrival_of_a_label_moves_with_the_wall_clock() {
        let at = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        let mut labels = Labels::default();
        labels.follow_clock(at(1_000));
        labels.add("v1", at(1_020));
        labels.follow_clock(at(500));
        assert_eq!(labels.times["v1"], at(520));
    }
}
