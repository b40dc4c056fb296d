//! Decides when an endpoint edit or a node's answer writes the whole archive of its group.
//!
//! Such a write replaces the index of the whole history, and the endpoints of a mesh change many times a second. So it starts a *pause*
//! of 5 s. An edit during the pause writes only its endpoints, and the write of the archive is postponed:
//!
//! | second | the publisher changes | the disk gets |
//! |--:|---|---|
//! | 0 | endpoints | the archive |
//! | 1, 2 | endpoints | the endpoints |
//! | 5 | | the archive |
//! | 6 | endpoints | the endpoints |
//! | 7 | a route | the archive |
//! | 20 | endpoints | the archive |
//!
//! The first ACK or NACK of a configuration arrives after the write of that configuration. It waits up to a minute for another write,
//! so a busy group needs none for it.

use std::time::Duration;

const PAUSE: Duration = Duration::from_secs(5);
const ANSWER_WAIT: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Postponement {
    end_of_pause: Duration,
    has_postponed: bool,
    /// The latest time for the write of the answers that the disk lacks.
    answers_due: Option<Duration>,
}

impl Postponement {
    /// Notes an edit. With `false`, the caller must write the archive now.
    pub(crate) fn try_postpone(&mut self, now: Duration) -> bool {
        if now < self.end_of_pause {
            self.has_postponed = true;
            return true;
        }
        self.end_of_pause = now + PAUSE;
        false
    }

    /// Notes an answer that has changed the archive.
    pub(crate) fn postpone_answer(&mut self, now: Duration) {
        self.answers_due.get_or_insert(now + ANSWER_WAIT);
    }

    /// The time of the postponed write, if there is one.
    pub(crate) fn due(&self) -> Option<Duration> {
        let edits_due = self.has_postponed.then_some(self.end_of_pause);
        edits_due.into_iter().chain(self.answers_due).min()
    }

    /// Any write of the archive includes the postponed one.
    pub(crate) fn archive_written(&mut self, now: Duration) {
        self.answers_due = None;
        if self.has_postponed {
            self.has_postponed = false;
            self.end_of_pause = now + PAUSE;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_share_one_write_and_need_none_after_another_write() {
        let mut postponement = Postponement::default();
        postponement.postpone_answer(Duration::ZERO);
        postponement.postpone_answer(ANSWER_WAIT / 2);
        assert_eq!(postponement.due(), Some(ANSWER_WAIT));
        postponement.archive_written(ANSWER_WAIT / 2);
        assert_eq!(postponement.due(), None);
    }
}
