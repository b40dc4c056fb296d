//! Decides which calls of `flush` return.

use std::collections::VecDeque;

use portolan_core::GroupKey;

use crate::Revision;

/// The waiting calls of `flush`. They are numbered in order. At most two sets are distinguished: the calls that the
/// loop will settle next, and all later calls.
#[derive(Debug)]
pub(crate) struct Flushes<G> {
    next: Option<Flush<G>>,
    later: Option<Flush<G>>,
}

#[derive(Debug)]
struct Flush<G> {
    /// The number of the newest call in this set.
    number: u64,
    /// The groups with updates from before the call that are not translated yet, and the revision that each of them
    /// waits for. The call does not wait for later updates.
    behind: VecDeque<(G, Revision)>,
}

impl<G: GroupKey> Flushes<G> {
    pub(crate) fn new() -> Self {
        Self {
            next: None,
            later: None,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.next.is_none()
    }

    /// Records call `number` of `flush`, and the groups that were behind at the time of the call.
    pub(crate) fn called(&mut self, number: u64, behind: VecDeque<(G, Revision)>) {
        // Replacing `later` loses no call: its caller waits for any number from its own upwards, and so only returns later.
        let slot = match self.next {
            None => &mut self.next,
            Some(_) => &mut self.later,
        };
        *slot = Some(Flush { number, behind });
    }

    /// Returns the number up to which calls may return now, if it has increased. `attempted` returns the newest
    /// revision that the loop has tried to translate for a group; `None` if the group is not translated any more.
    pub(crate) fn settle(&mut self, attempted: impl Fn(&G) -> Option<Revision>) -> Option<u64> {
        let mut settled = None;
        while let Some(flush) = &mut self.next {
            if !flush.is_settled(&attempted) {
                break;
            }
            settled = Some(flush.number);
            self.next = self.later.take();
        }
        settled
    }
}

impl<G: GroupKey> Flush<G> {
    fn is_settled(&mut self, attempted: impl Fn(&G) -> Option<Revision>) -> bool {
        // A group that has caught up does not fall behind again for this call, so it is not checked again.
        while let Some((group, awaited)) = self.behind.front() {
            if attempted(group).is_some_and(|attempted| attempted < *awaited) {
                return false;
            }
            self.behind.pop_front();
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    type Attempted = VecDeque<(&'static str, Revision)>;

    fn revision(number: u64) -> Revision {
        (0..number).fold(Revision::NONE, |revision, _| revision.next())
    }

    fn of(groups: &[(&'static str, u64)]) -> Attempted {
        let groups = groups.iter();
        groups
            .map(|(name, number)| (*name, revision(*number)))
            .collect()
    }

    fn settle(
        flushes: &mut Flushes<&'static str>,
        attempted: &[(&'static str, u64)],
    ) -> Option<u64> {
        let attempted = BTreeMap::from_iter(of(attempted));
        flushes.settle(|name| attempted.get(name).copied())
    }

    #[test]
    fn a_flush_returns_at_once_if_no_group_is_behind() {
        let mut flushes = Flushes::new();
        flushes.called(1, Attempted::new());
        assert_eq!(settle(&mut flushes, &[]), Some(1));
    }

    #[test]
    fn a_flush_waits_until_every_group_was_translated() {
        let mut flushes = Flushes::new();
        flushes.called(1, of(&[("a", 3), ("b", 2)]));
        assert_eq!(settle(&mut flushes, &[("a", 0), ("b", 2)]), None);
        assert_eq!(settle(&mut flushes, &[("a", 3), ("b", 2)]), Some(1));
        assert_eq!(settle(&mut flushes, &[("a", 3), ("b", 2)]), None);
    }

    #[test]
    fn a_flush_does_not_wait_for_forgotten_groups() {
        let mut flushes = Flushes::new();
        flushes.called(1, of(&[("a", 1)]));
        assert_eq!(settle(&mut flushes, &[]), Some(1));
    }

    #[test]
    fn waiting_calls_use_constant_memory() {
        let mut flushes = Flushes::new();
        for number in 1..100 {
            flushes.called(number, of(&[("a", 1)]));
        }
        assert_eq!(settle(&mut flushes, &[("a", 0)]), None);
        assert_eq!(settle(&mut flushes, &[("a", 1)]), Some(99));
    }
}
