//! Compares the decisions of a group without a record with the record that a second process on its file has created.
//!
//! The second process reads its copy of the decisions at its start, and the first one only notices it after its first write. Say the
//! rollout of `v2` completes in between. The record then has the base `v1`, and obeying it would return all nodes to `v1`. The first
//! process therefore replaces the record, unless the record has a decision that must not be lost.

use std::time::SystemTime;

use super::{Decisions, MAX_EVENTS};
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
        let is_caused_by_model = |event: &StoredEvent| {
            matches!(
                event.event().kind,
                EventKind::RolloutStarted | EventKind::RolloutOvertaken
            )
        };
        let mut events = record.events.iter();
        events.all(|event| self.may_include(event) || is_caused_by_model(event))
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

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;
    use crate::configuration::{ConfigId, Target};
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
