//! Decides when the calls that name groups return.
//!
//! Say the group `large` is being translated for revision 4, and a caller publishes revision 5 for `small`. The loop notes that the
//! call needs a report of `small` on revision 5 or later. That report completes the call, although `large` is still running.
//! [`Flushes`](super::flushes::Flushes) cannot do this, because its calls return in order.

use std::collections::HashMap;
use std::sync::Arc;

use portolan_core::GroupKey;
use tokio::sync::oneshot;

use crate::{PublishReport, Revision};

/// The reports that a call has waited for. A group that was up to date, or that the loop does not translate, has none.
///
/// They travel with the reply, because the loop forgets a departed group and its last report when its job ends.
pub(crate) type AwaitedReports<G> = Vec<(G, Arc<PublishReport>)>;

/// A call that waits until the loop has processed the earlier updates of some groups.
#[derive(Debug)]
pub(crate) struct ScopedFlush<G> {
    groups: Vec<G>,
    reply: oneshot::Sender<AwaitedReports<G>>,
}

impl<G> ScopedFlush<G> {
    pub(crate) fn new(groups: Vec<G>) -> (Self, oneshot::Receiver<AwaitedReports<G>>) {
        let (reply, receiver) = oneshot::channel();
        (Self { groups, reply }, receiver)
    }
}

/// The waiting calls. They are indexed by group, so a report costs nothing for the calls of other groups.
#[derive(Debug)]
pub(crate) struct ScopedFlushes<G> {
    calls: HashMap<u64, PendingFlush<G>>,
    last_number: u64,
    by_group: HashMap<G, Vec<GroupWaiter>>,
    /// The calls that [`settle`](Self::settle) replies to.
    complete: Vec<PendingFlush<G>>,
}

#[derive(Debug)]
struct PendingFlush<G> {
    groups_behind: usize,
    reports: AwaitedReports<G>,
    reply: oneshot::Sender<AwaitedReports<G>>,
}

/// A call that waits for one group.
#[derive(Debug)]
struct GroupWaiter {
    call: u64,
    revision: Revision,
}

impl<G: GroupKey> ScopedFlushes<G> {
    pub(crate) fn new() -> Self {
        Self {
            calls: HashMap::new(),
            last_number: 0,
            by_group: HashMap::new(),
            complete: Vec::new(),
        }
    }

    /// Records a call. `awaited` returns the revision that a group is waiting for, or `None` if the group is not behind.
    pub(crate) fn called(
        &mut self,
        flush: ScopedFlush<G>,
        awaited: impl Fn(&G) -> Option<Revision>,
    ) {
        self.last_number += 1;
        let number = self.last_number;
        let mut call = PendingFlush {
            groups_behind: 0,
            reports: Vec::new(),
            reply: flush.reply,
        };
        for group in flush.groups {
            let Some(revision) = awaited(&group) else {
                continue;
            };
            self.drop_cancelled(&group);
            self.by_group.entry(group).or_default().push(GroupWaiter {
                call: number,
                revision,
            });
            call.groups_behind += 1;
        }
        if call.groups_behind == 0 {
            self.complete.push(call);
        } else {
            self.calls.insert(number, call);
        }
    }

    /// Records the end of a job, whether it succeeded or not.
    pub(crate) fn reported(&mut self, group: &G, report: &Arc<PublishReport>) {
        let Some(mut waiters) = self.by_group.remove(group) else {
            return;
        };
        for waiter in waiters.extract_if(.., |waiter| waiter.revision <= report.revision) {
            if let Some(call) = self.calls.get_mut(&waiter.call) {
                call.reports.push((group.clone(), Arc::clone(report)));
            }
            self.caught_up(waiter.call);
        }
        if !waiters.is_empty() {
            self.by_group.insert(group.clone(), waiters);
        }
    }

    /// Stops waiting for a group that the loop no longer translates.
    pub(crate) fn forget(&mut self, group: &G) {
        for waiter in self.by_group.remove(group).unwrap_or_default() {
            self.caught_up(waiter.call);
        }
    }

    /// Lets the complete calls return.
    pub(crate) fn settle(&mut self) {
        for call in self.complete.drain(..) {
            // The caller may have reached its deadline.
            let _ = call.reply.send(call.reports);
        }
    }

    fn caught_up(&mut self, number: u64) {
        let Some(call) = self.calls.get_mut(&number) else {
            return;
        };
        call.groups_behind -= 1;
        if call.groups_behind == 0 {
            self.complete.extend(self.calls.remove(&number));
        }
    }

    /// A program that polls a hanging group with short deadlines would otherwise leave an entry for each attempt.
    fn drop_cancelled(&mut self, group: &G) {
        let Some(waiters) = self.by_group.get_mut(group) else {
            return;
        };
        waiters.retain(|waiter| {
            let call = self.calls.get(&waiter.call);
            let is_awaited = call.is_some_and(|call| !call.reply.is_closed());
            if !is_awaited {
                self.calls.remove(&waiter.call);
            }
            is_awaited
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cancelled_calls_for_a_hanging_group_use_constant_memory() {
        let mut flushes = ScopedFlushes::new();
        let behind = |_: &&str| Some(Revision::NONE.next());
        let (patient, mut reply) = ScopedFlush::new(vec!["a"]);
        flushes.called(patient, behind);
        for _ in 0..100 {
            let (cancelled, _) = ScopedFlush::new(vec!["a", "b"]);
            flushes.called(cancelled, behind);
        }
        assert_eq!(flushes.calls.len(), 2);
        assert_eq!(flushes.by_group.values().flatten().count(), 3);

        flushes.forget(&"a");
        flushes.forget(&"b");
        flushes.settle();
        assert!(reply.try_recv().is_ok());
        assert!(flushes.calls.is_empty() && flushes.by_group.is_empty());
    }
}
