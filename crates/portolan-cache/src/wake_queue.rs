use std::collections::VecDeque;
use std::mem;
use std::sync::{Arc, Mutex};
use std::task::Waker;

use portolan_core::Announced;
use portolan_core::internal::lock;

use crate::contain::WAKER;

/// Maximum number of streams that are woken before another item is served. It limits the time under the item's lock to
/// some microseconds.
const SLICE: usize = 64;

/// A set of streams that receive the same publications.
pub(crate) trait Audience {
    /// Moves the wakers of at most `limit` outdated streams into `wakers`. Returns whether there are more. The caller
    /// must then queue the set again.
    fn take_outdated(&self, limit: usize, wakers: &mut Vec<Arc<Waker>>) -> bool;
}

/// The queue of stream sets with outdated streams, and the wakers of the tasks that process it.
///
/// An item must not be queued twice. Its owner has to remember whether it is queued.
#[derive(Debug)]
pub(crate) struct WakeQueue<T>(Mutex<WakeQueueState<T>>);

#[derive(Debug)]
struct WakeQueueState<T> {
    queue: VecDeque<Arc<T>>,
    waiting: Vec<Waker>,
}

impl<T> WakeQueue<T> {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(WakeQueueState {
            queue: VecDeque::new(),
            waiting: Vec::new(),
        }))
    }

    /// Registers a waker for the next item. Each task is only registered once.
    pub(crate) fn register(&self, waker: Waker) {
        let mut inner = lock(&self.0);
        if inner.waiting.iter().any(|known| known.will_wake(&waker)) {
            // Dropping a waker can run the destructor of its task.
            drop(inner);
            return;
        }
        inner.waiting.push(waker);
    }

    /// Queues an item and wakes the announcers.
    pub(crate) fn enqueue(&self, item: Arc<T>) {
        self.push(item);
        self.wake_announcers();
    }

    fn push(&self, item: Arc<T>) {
        lock(&self.0).queue.push_back(item);
    }

    fn pop(&self) -> Option<Arc<T>> {
        lock(&self.0).queue.pop_front()
    }

    /// Removes an item that has no outdated streams anymore.
    pub(crate) fn remove(&self, item: &Arc<T>) {
        let mut inner = lock(&self.0);
        let at = inner
            .queue
            .iter()
            .position(|queued| Arc::ptr_eq(queued, item));
        if let Some(at) = at {
            // The caller has another reference to the item, so it is not dropped under the lock.
            inner.queue.remove(at);
        }
    }

    fn is_empty(&self) -> bool {
        lock(&self.0).queue.is_empty()
    }

    /// Wakes the registered announcers and removes their wakers.
    fn wake_announcers(&self) {
        let waiting = mem::take(&mut lock(&self.0).waiting);
        for waker in waiting {
            WAKER.contain(|| waker.wake());
        }
    }
}

impl<T: Audience> WakeQueue<T> {
    /// Wakes at most `budget` outdated streams.
    pub(crate) fn announce(&self, budget: usize) -> Announced {
        self.announce_and(budget, |_| {})
    }

    /// Like [`announce`](Self::announce), and calls `served` after each slice of an item.
    pub(crate) fn announce_and(&self, budget: usize, served: impl Fn(&T)) -> Announced {
        let mut wakers = Vec::new();
        let mut left = budget;
        while left > 0 {
            let Some(item) = self.pop() else {
                return Announced::All;
            };
            if item.take_outdated(SLICE.min(left), &mut wakers) {
                self.push(Arc::clone(&item));
            }
            // An item without outdated streams also uses the budget.
            left = left.saturating_sub(wakers.len().max(1));
            for waker in wakers.drain(..) {
                WAKER.contain(move || waker.wake_by_ref());
            }
            served(&item);
        }
        if self.is_empty() {
            return Announced::All;
        }
        // Another announcer continues if this one does not return.
        self.wake_announcers();
        Announced::More
    }
}
