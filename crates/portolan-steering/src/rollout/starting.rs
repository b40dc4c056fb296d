//! Decides for which *starting* canaries a step waits. These have just connected, and the server expects a further request.
//!
//! Even a healthy client can be starting for seconds, so a large fleet always has such canaries, and a step that waited for all
//! of them would time out. A step therefore waits for those that have not answered when its soak time could begin, and again for
//! those at its end. A canary that connects during such a wait does not prolong it, unless the starting ones are no minority.

use std::collections::BTreeSet;

/// The canaries of this replica that have neither ACKed nor NACKed.
#[derive(Debug, Default)]
pub(super) struct Unanswered {
    pub(super) all: BTreeSet<String>,
    pub(super) starting: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Stage {
    /// The soak time cannot begin yet.
    #[default]
    FirstReports,
    BeforeSoakEnd,
    Soaked,
}

/// The canaries that have been unanswered since the current stage began.
#[derive(Debug, Default)]
pub(super) struct Awaited {
    stage: Stage,
    canaries: BTreeSet<String>,
}

impl Awaited {
    /// The number of starting canaries that count as waiting, beside `acked` canaries that have ACKed.
    pub(super) fn count(&mut self, stage: Stage, unanswered: &Unanswered, acked: usize) -> usize {
        if self.stage == stage {
            self.canaries.retain(|name| unanswered.all.contains(name));
        } else {
            self.stage = stage;
            self.canaries.clone_from(&unanswered.all);
        }
        let is_minority = unanswered.starting.len() < acked;
        if is_minority {
            unanswered.starting.intersection(&self.canaries).count()
        } else {
            unanswered.starting.len()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a canary.
    fn unanswered(starting: &str, others: &str) -> Unanswered {
        let names = |letters: &str| BTreeSet::from_iter(letters.chars().map(String::from));
        Unanswered {
            all: &names(starting) | &names(others),
            starting: names(starting),
        }
    }

    #[test]
    fn only_the_canaries_from_the_beginning_of_a_stage_are_awaited() {
        let mut awaited = Awaited::default();
        for (stage, starting, others, expected) in [
            (Stage::BeforeSoakEnd, "a", "b", 1),
            (Stage::BeforeSoakEnd, "abc", "", 2),
            (Stage::BeforeSoakEnd, "cd", "", 0),
            // The canary `a` has answered, and then reconnected.
            (Stage::BeforeSoakEnd, "ad", "", 0),
            (Stage::Soaked, "de", "", 2),
            (Stage::Soaked, "fg", "", 0),
        ] {
            let count = awaited.count(stage, &unanswered(starting, others), 10);
            assert_eq!(count, expected, "{starting}");
        }
    }

    #[test]
    fn later_canaries_are_awaited_unless_more_have_acked() {
        for (acked, starting, expected) in [(0, "a", 1), (1, "a", 1), (2, "a", 0), (2, "abc", 3)] {
            let mut awaited = Awaited::default();
            awaited.count(Stage::Soaked, &Unanswered::default(), acked);
            let count = awaited.count(Stage::Soaked, &unanswered(starting, ""), acked);
            assert_eq!(count, expected);
        }
    }
}
