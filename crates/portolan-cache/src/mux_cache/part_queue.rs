use std::mem;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Wake, Waker};

use portolan_core::internal::lock;
use portolan_core::{Announced, Source};

use crate::contain::{MUX_PART, WAKER};

/// The parts that may have outdated streams, and the wakers of the server's announcers.
///
/// Each part gets a waker from this type instead of the announcer's own. Parts without outdated streams therefore do
/// not use the budget, and a part has at most one waker, regardless of how often announcers register.
#[derive(Debug)]
pub(super) struct PartQueue(Mutex<PartQueueState>);

#[derive(Debug)]
struct PartQueueState {
    parts: Vec<PartState>,
    /// The next part to process.
    first: usize,
    waiting: Vec<Waker>,
}

#[derive(Clone, Copy, Debug)]
struct PartState {
    /// Whether the part may have outdated streams.
    is_outdated: bool,
    /// Whether the part has a waker that was not woken yet.
    has_waker: bool,
}

/// The waker that a part receives. Waking it marks the part as outdated.
#[derive(Debug)]
struct PartWaker {
    queue: Weak<PartQueue>,
    part: usize,
}

impl PartQueue {
    pub(super) fn of(parts: usize) -> Self {
        let place = PartState {
            is_outdated: true,
            has_waker: false,
        };
        Self(Mutex::new(PartQueueState {
            parts: vec![place; parts],
            first: 0,
            waiting: Vec::new(),
        }))
    }

    /// Registers the waker of an announcer. Each task is only registered once.
    pub(super) fn register(self: &Arc<Self>, waker: Waker, parts: &[Arc<dyn Source>]) {
        let mut state = lock(&self.0);
        let is_known = state.waiting.iter().any(|known| known.will_wake(&waker));
        let surplus = if is_known {
            Some(waker)
        } else {
            state.waiting.push(waker);
            None
        };
        let without_waker: Vec<_> = (0..parts.len())
            .filter(|part| !mem::replace(&mut state.parts[*part].has_waker, true))
            .collect();
        drop(state);
        drop(surplus);
        for part in without_waker {
            self.give_waker(part, &*parts[part]);
            // Another announcer may have processed the part before it had the waker, and a change in between would be
            // lost.
            lock(&self.0).parts[part].is_outdated = true;
        }
    }

    /// Lets the parts wake at most `budget` streams. Parts with outdated streams share the budget, round-robin if it
    /// is smaller than their number.
    pub(super) fn announce(
        self: &Arc<Self>,
        budget: usize,
        parts: &[Arc<dyn Source>],
    ) -> Announced {
        let mut left = budget;
        for outdated in (1..=self.outdated()).rev() {
            let share = left.div_ceil(outdated);
            if share == 0 {
                break;
            }
            let Some((part, needs_waker)) = self.take() else {
                break;
            };
            left -= share;
            // The part needs the waker before it announces, or else a change in between would be lost.
            if needs_waker {
                self.give_waker(part, &*parts[part]);
            }
            let mut announced = Announced::All;
            MUX_PART.contain(|| announced = parts[part].announce(share));
            if announced != Announced::All {
                lock(&self.0).parts[part].is_outdated = true;
            }
        }
        match self.outdated() {
            0 => Announced::All,
            _ => Announced::More,
        }
    }

    /// The next part that may have outdated streams, and whether it needs a waker.
    fn take(&self) -> Option<(usize, bool)> {
        let mut state = lock(&self.0);
        let first = state.first;
        let len = state.parts.len();
        let order = (first..len).chain(0..first);
        let part = order
            .into_iter()
            .find(|part| state.parts[*part].is_outdated)?;
        state.first = (part + 1) % len;
        state.parts[part].is_outdated = false;
        let had_waker = mem::replace(&mut state.parts[part].has_waker, true);
        Some((part, !had_waker))
    }

    fn outdated(&self) -> usize {
        let state = lock(&self.0);
        state.parts.iter().filter(|part| part.is_outdated).count()
    }

    fn give_waker(self: &Arc<Self>, part: usize, source: &dyn Source) {
        let queue = Arc::downgrade(self);
        let waker = Waker::from(Arc::new(PartWaker { queue, part }));
        MUX_PART.contain(|| source.register_announcer(waker));
    }

    fn mark_outdated(&self, part: usize) {
        let mut state = lock(&self.0);
        state.parts[part] = PartState {
            is_outdated: true,
            has_waker: false,
        };
        let waiting = mem::take(&mut state.waiting);
        drop(state);
        for waker in waiting {
            WAKER.contain(|| waker.wake());
        }
    }
}

impl Wake for PartWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if let Some(queue) = self.queue.upgrade() {
            queue.mark_outdated(self.part);
        }
    }
}
