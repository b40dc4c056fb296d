//! Finds the configuration that each group had at a label or a time.
//!
//! The models `v1`, `v2` and `v3` arrived at 10:00, 11:00 and 12:00, and an order names `v2`.
//!
//! | group | timeline | target | reason |
//! |---|---|---|---|
//! | `a` | `v1`, `v2`, `v3` | that of `v2` | it has the label |
//! | `b` | `v1`, `v3` | that of `v1` | `v2` did not change the group |
//! | `c` | started at 11:30 | its first configuration | no group changed between `v2` and 12:00 |
//! | `d` | started at 12:30 | its model, if another group had the same at `v2`; or else none | its model may have the bad change |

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
    /// The keys of `times`, oldest first.
    arrivals: VecDeque<String>,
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
            self.arrivals.push_back(label.to_owned());
        }
        if self.arrivals.len() > MAX_LABELS
            && let Some(oldest) = self.arrivals.pop_front()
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
    /// The first arrival of each label.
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
        // The timelines also have the labels from before a restart.
        for past in pasts {
            for period in &past.timeline {
                if let Some(label) = &period.label {
                    let first = labels.entry(label.clone()).or_insert(period.born);
                    *first = period.born.min(*first);
                }
            }
        }
        let mut resolver = Self {
            order,
            labels,
            unchanged_until: None,
            targets: BTreeSet::new(),
        };
        let changes = pasts
            .iter()
            .filter_map(|past| resolver.next_change(past, started));
        if let Some(first_change) = changes.min() {
            resolver.unchanged_until = first_change.checked_sub(TRANSLATION);
        }
        for past in pasts {
            if let Some(config) = resolver.config_at_revision(&past.timeline) {
                resolver.targets.insert(config);
            }
        }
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
        if let Some(config) = self.config_at_revision(timeline) {
            return Some(config);
        }
        // The group is younger than the revision. It may only have its model if that is known to be of the revision.
        let has_label =
            timeline.is_empty() && label.is_some() && label == self.order.label.as_deref();
        if has_label || self.targets.contains(&model) {
            return Some(model);
        }
        None
    }

    /// The earliest time at which the model of a group may have changed after the revision.
    fn next_change(&self, past: &Past, started: SystemTime) -> Option<SystemTime> {
        let born = self.period_at_revision(&past.timeline)?.born;
        let next = *past.changes.iter().filter(|change| **change > born).min()?;
        if born < started {
            // After a restart, a group only gets the model when one of its nodes connects. The change can be older than that.
            return Some(next.min(started));
        }
        Some(next)
    }

    fn config_at_revision(&self, timeline: &[Period]) -> Option<ConfigId> {
        if let Some(period) = self.period_at_revision(timeline) {
            return Some(period.config);
        }
        let first = timeline.first()?;
        let started_before_next_change = first.is_first && first.born < self.unchanged_until?;
        started_before_next_change.then_some(first.config)
    }

    fn period_at_revision<'a>(&self, timeline: &'a [Period]) -> Option<&'a Period> {
        let Some(limit) = self.arrival(self.order.label.as_deref()) else {
            // The order names a time, or a label that this replica never had.
            return timeline
                .iter()
                .rfind(|period| period.since <= self.order.time);
        };
        // The label orders the models, because a model reaches its groups at different times.
        let mut newest = None;
        let mut newest_arrival = None;
        for period in timeline {
            let arrival = self.arrival(period.label.as_deref()).unwrap_or(period.born);
            if arrival <= limit && Some(arrival) >= newest_arrival {
                newest = Some(period);
                newest_arrival = Some(arrival);
            }
        }
        newest
    }

    fn arrival(&self, label: Option<&str>) -> Option<SystemTime> {
        self.labels.get(label?).copied()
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
