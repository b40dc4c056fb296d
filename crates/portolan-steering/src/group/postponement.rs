//! Decides when the archive of a group is written after an endpoint edit or a node's answer.
//!
//! Such a write replaces the index of the whole history, and one edit can concern each group of a mesh. So an edit writes only its
//! endpoints, and the archive follows with the next other write, or after five to ten minutes. For a group that waits seven:
//!
//! | minute | the publisher changes | the disk gets |
//! |--:|---|---|
//! | 0, 1, 6 | endpoints | the endpoints |
//! | 7 | | the archive |
//! | 8 | endpoints | the endpoints |
//! | 9 | a route | the archive |
//! | 15 | | nothing |
//!
//! The first ACK or NACK of a configuration arrives after the write of that configuration. It waits up to a minute for another write,
//! so a busy group needs none for it.

use std::time::Duration;

use crate::configuration::digest;

const MIN_EDIT_WAIT: Duration = Duration::from_mins(5);
const MAX_EDIT_WAIT: Duration = Duration::from_mins(10);
/// The groups that are due in one slot of time share their transactions. A transaction for each group would more than double the bytes.
const SLOT: Duration = Duration::from_secs(15);
const ANSWER_WAIT: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
pub(crate) struct Postponement {
    /// The latest time for the write of the edits and answers that the index lacks.
    due: Option<Duration>,
}

impl Postponement {
    pub(crate) fn postpone_edit(&mut self, group: &str, now: Duration) {
        self.write_by(due_time_of_edit(group, now));
    }

    /// Notes an answer that has changed the archive. The caller must wake the task that saves if `due` has changed.
    pub(crate) fn postpone_answer(&mut self, now: Duration) {
        self.write_by(now + ANSWER_WAIT);
    }

    /// The time of the postponed write, if there is one.
    pub(crate) fn due(&self) -> Option<Duration> {
        self.due
    }

    /// Any write of the archive includes the postponed one.
    pub(crate) fn archive_written(&mut self) {
        self.due = None;
    }

    fn write_by(&mut self, time: Duration) {
        if self.due.is_none_or(|due| time < due) {
            self.due = Some(time);
        }
    }
}

/// The start of a slot, which differs between the groups, so that those of one edit do not all write at once and delay the next edit.
fn due_time_of_edit(group: &str, now: Duration) -> Duration {
    let slot = SLOT.as_secs();
    let first = (now + MIN_EDIT_WAIT).as_secs() / slot + 1;
    let last = (now + MAX_EDIT_WAIT).as_secs() / slot;
    let chosen = first + digest([group]) % (last - first + 1);
    Duration::from_secs(chosen * slot)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn answers_share_one_write_and_need_none_after_another_write() {
        let mut postponement = Postponement::default();
        postponement.postpone_answer(Duration::ZERO);
        postponement.postpone_answer(ANSWER_WAIT / 2);
        assert_eq!(postponement.due(), Some(ANSWER_WAIT));
        postponement.archive_written();
        assert_eq!(postponement.due(), None);
    }

    #[test]
    fn later_edits_do_not_move_the_write_of_the_first_one() {
        let mut postponement = Postponement::default();
        postponement.postpone_edit("edge", Duration::ZERO);
        let due = postponement.due().unwrap();
        for second in 1..due.as_secs() {
            postponement.postpone_edit("edge", Duration::from_secs(second));
            assert_eq!(postponement.due(), Some(due), "{second} s");
        }
    }

    #[test]
    fn an_answer_does_not_wait_as_long_as_an_earlier_edit() {
        let mut postponement = Postponement::default();
        postponement.postpone_edit("edge", Duration::ZERO);
        postponement.postpone_answer(Duration::ZERO);
        assert_eq!(postponement.due(), Some(ANSWER_WAIT));
    }

    #[test]
    fn the_groups_of_one_edit_write_in_portions_within_ten_minutes() {
        let mut writes_at = BTreeMap::<Duration, usize>::new();
        for number in 0..2000 {
            let mut postponement = Postponement::default();
            postponement.postpone_edit(&format!("sidecar-{number}"), Duration::from_micros(number));
            *writes_at.entry(postponement.due().unwrap()).or_default() += 1;
        }
        for (time, writes) in writes_at {
            assert!((MIN_EDIT_WAIT..=MAX_EDIT_WAIT).contains(&time), "{time:?}");
            assert!((50..150).contains(&writes), "{writes} writes at {time:?}");
        }
    }
}
