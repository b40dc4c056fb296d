//! Compares the decisions of a group without a record with the record that a second process on its file has created.
//!
//! The second process reads its copy of the decisions at its start, and the first one notices it a little later. Say the rollout of `v2`
//! completes in between. The record then has the base `v1`, and obeying it would return all nodes to `v1`. The first process therefore
//! replaces the record, unless the record has a decision that must not be lost.

use std::time::SystemTime;

use super::{Decisions, MAX_EVENTS};
use crate::configuration::ConfigId;
use crate::status::event::{EventKind, StoredEvent};

impl Decisions {
    /// Whether `record` stems from an outdated copy of these decisions, and has only taken new models since.
    pub(crate) fn supersede(&self, record: &Self) -> bool {
        let Some(last) = self.events.last() else {
            return false;
        };
        if record.may_include(last) {
            return false;
        }
        // A model can be repeated on these decisions. A command, a verdict or a passed step cannot.
        let mut events = record.events.iter();
        events.all(|event| self.may_include(event) || is_caused_by_model(event))
    }

    /// The time of the last event of `record` that a model has caused, and that these decisions lack.
    pub(crate) fn missed_model_at(&self, record: &Self) -> Option<SystemTime> {
        let mut events = record.events.iter();
        let missed = events.rfind(|event| is_caused_by_model(event) && !self.may_include(event));
        Some(missed?.at)
    }

    /// The model of a superseded record, if it is newer than the model of this process, which `arrived` at that time.
    pub(crate) fn model_to_repeat(
        &self,
        record: &Self,
        arrived: Option<SystemTime>,
        is_known: impl Fn(ConfigId) -> bool,
    ) -> Option<ConfigId> {
        let model = record.model?;
        let is_newer = match self.missed_model_at(record) {
            // Processes on one file have one clock.
            Some(at) => arrived < Some(at),
            // The model has reached a process without nodes, or is from the outdated copy. A rollout in the record is from that copy,
            // and a guess must not end a rollout of this process.
            None => !is_known(model) && record.rollout().is_none() && self.rollout().is_none(),
        };
        is_newer.then_some(model)
    }

    /// The time at which a rollout or a rollback has last chosen a configuration for the nodes.
    pub(crate) fn last_new_target(&self) -> Option<SystemTime> {
        let mut events = self.events.iter().map(StoredEvent::event);
        let last = events.rfind(|event| {
            matches!(
                event.kind,
                EventKind::RolloutStarted | EventKind::RolledBack
            )
        });
        Some(last?.at)
    }

    /// Whether the list of events has this one, or would have dropped it by now.
    fn may_include(&self, event: &StoredEvent) -> bool {
        let is_full = self.events.len() >= MAX_EVENTS;
        let is_older_than_list = self.events.first().is_some_and(|first| event.at < first.at);
        (is_full && is_older_than_list) || self.events.contains(event)
    }
}

fn is_caused_by_model(event: &StoredEvent) -> bool {
    matches!(
        event.event().kind,
        EventKind::RolloutStarted | EventKind::RolloutOvertaken
    )
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;
    use crate::configuration::Target;
    use crate::decisions::DecisionChange;
    use crate::rollout::RolloutChange;

    fn model(id: u64) -> DecisionChange {
        DecisionChange::Model(Target {
            id: ConfigId(id),
            previous: Some(ConfigId(id - 1)),
            in_steps: true,
            is_recorded: false,
        })
    }

    fn after(decisions: &Decisions, second: u64, change: &DecisionChange) -> Decisions {
        let mut next = decisions.clone();
        next.apply(change, UNIX_EPOCH + Duration::from_secs(second));
        next
    }

    #[test]
    fn an_outdated_record_is_superseded_unless_it_has_a_verdict() {
        let of_rollout = |change| DecisionChange::Rollout(ConfigId(2), change);
        let copy = after(&Decisions::default(), 1, &model(2));
        let own = after(&copy, 5, &of_rollout(RolloutChange::Pass(0)));
        assert!(own.supersede(&copy));
        assert!(!own.supersede(&own));
        assert!(!own.supersede(&after(&own, 6, &model(3))));
        // The other process can decide just before this one, or after it.
        for second in [4, 6] {
            assert!(own.supersede(&after(&copy, second, &model(3))));
            let cancellation = of_rollout(RolloutChange::Fail("cancelled".to_owned()));
            assert!(!own.supersede(&after(&copy, second, &cancellation)));
        }
    }

    #[test]
    fn a_model_with_a_missed_event_is_repeated_only_if_it_is_the_later_one() {
        let copy = after(&Decisions::default(), 1, &model(2));
        let own = after(&copy, 5, &model(4));
        let arrived = Some(UNIX_EPOCH + Duration::from_secs(5));
        let earlier = after(&copy, 4, &model(3));
        assert_eq!(own.model_to_repeat(&earlier, arrived, |_| false), None);
        let revert = after(&copy, 6, &model(1));
        assert_eq!(
            own.model_to_repeat(&revert, arrived, |_| true),
            Some(ConfigId(1))
        );
    }

    #[test]
    fn the_forgotten_model_of_an_old_copy_ends_no_rollout() {
        let complete = |id| DecisionChange::Rollout(ConfigId(id), RolloutChange::Complete);
        let running_copy = after(&Decisions::default(), 1, &model(2));
        let idle_copy = after(&running_copy, 2, &complete(2));
        let running = after(&idle_copy, 3, &model(3));
        let idle = after(&running, 4, &complete(3));
        assert_eq!(running.model_to_repeat(&idle_copy, None, |_| false), None);
        assert_eq!(idle.model_to_repeat(&running_copy, None, |_| false), None);
        assert_eq!(idle.model_to_repeat(&idle_copy, None, |_| true), None);
    }

    #[test]
    fn the_newer_decisions_prevail_although_the_lists_of_events_do_not_overlap() {
        let copy = after(&Decisions::default(), 1, &model(2));
        let mut newer = copy.clone();
        for id in 3..20 {
            newer = after(&newer, id, &model(id));
        }
        assert!(newer.supersede(&copy));
        assert!(!copy.supersede(&newer));
    }
}
