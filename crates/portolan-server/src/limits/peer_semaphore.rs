use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};

use portolan_core::internal::{PeerQueue, QueuePlace, lock};
use tokio::sync::oneshot;

/// A semaphore that serves addresses and their connections round-robin.
#[derive(Debug)]
pub(crate) struct PeerSemaphore(Mutex<SemaphoreState>);

#[derive(Debug)]
struct SemaphoreState {
    /// Zero while any task waits.
    free: usize,
    /// The permits beyond the usual number. This many returned permits pass to no task, so `free` is zero until then.
    overdrawn: usize,
    /// Dropping a sender passes a permit to its task.
    waiting: PeerQueue<oneshot::Sender<()>>,
}

/// A permit, or a place in the queue. It exists from the start of a wait, so that a cancelled wait leaves the queue.
#[derive(Debug)]
pub(crate) struct Permit<'a> {
    semaphore: &'a PeerSemaphore,
    /// `None` if the task never waited. Otherwise the task owns a permit as soon as the queue no longer has this place.
    place: Option<QueuePlace>,
}

impl PeerSemaphore {
    pub(crate) fn new(free: usize) -> Self {
        let waiting = PeerQueue::default();
        Self(Mutex::new(SemaphoreState {
            free,
            overdrawn: 0,
            waiting,
        }))
    }

    pub(crate) async fn acquire(&self, peer: Option<SocketAddr>) -> Permit<'_> {
        let (place, granted) = self.take_or_queue(peer).unzip();
        let permit = Permit {
            semaphore: self,
            place,
        };
        if let Some(granted) = granted {
            let _ = granted.await;
        }
        permit
    }

    /// Gives further permits to waiting tasks, until there are `extra` more than usual.
    pub(crate) fn overdraw_to(&self, extra: usize) {
        let mut granted = Vec::new();
        let mut state = self.state();
        while state.overdrawn < extra
            && let Some(task) = state.waiting.pop()
        {
            state.overdrawn += 1;
            granted.push(task);
        }
        // The tasks wake without the lock.
        drop(state);
    }

    pub(crate) fn is_overdrawn(&self) -> bool {
        self.state().overdrawn > 0
    }

    fn take_or_queue(
        &self,
        peer: Option<SocketAddr>,
    ) -> Option<(QueuePlace, oneshot::Receiver<()>)> {
        let mut state = self.state();
        if state.free > 0 {
            state.free -= 1;
            return None;
        }
        let (sender, granted) = oneshot::channel();
        Some((state.waiting.push(peer, sender), granted))
    }

    fn state(&self) -> MutexGuard<'_, SemaphoreState> {
        lock(&self.0)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        let mut state = self.semaphore.state();
        if let Some(place) = self.place
            && let Some(own_sender) = state.waiting.remove(place)
        {
            // The wait was cancelled before the task got a permit, so there is none to return.
            drop(state);
            drop(own_sender);
            return;
        }
        // The task owns a permit, even if it was cancelled before it noticed that.
        if state.overdrawn > 0 {
            // A permit beyond the usual number ends with its task.
            state.overdrawn -= 1;
            return;
        }
        let Some(next_task) = state.waiting.pop() else {
            state.free += 1;
            return;
        };
        // The permit passes straight to the next task, so that no new task overtakes it. The task wakes without the lock.
        drop(state);
        drop(next_task);
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn overdrawn_permits_end_with_their_tasks() {
        let semaphore = PeerSemaphore::new(1);
        let cx = &mut Context::from_waker(Waker::noop());
        let first = Box::pin(semaphore.acquire(None)).as_mut().poll(cx);
        let mut waiting = [(); 3].map(|()| Box::pin(semaphore.acquire(None)));
        for task in &mut waiting {
            assert!(task.as_mut().poll(cx).is_pending());
        }
        let [mut second, cancelled, mut last] = waiting;
        semaphore.overdraw_to(2);
        assert!(second.as_mut().poll(cx).is_ready());
        drop(cancelled);
        assert!(last.as_mut().poll(cx).is_pending());
        drop(first);
        assert!(last.as_mut().poll(cx).is_ready());
        assert_eq!(semaphore.state().free, 1);
    }

    #[test]
    fn connections_alternate_and_a_cancelled_wait_loses_no_permit() {
        let (semaphore, cx) = (
            PeerSemaphore::new(1),
            &mut Context::from_waker(Waker::noop()),
        );
        let acquire = |port| Box::pin(semaphore.acquire(Some(([10, 0, 0, 1], port).into())));
        let first = acquire(1).as_mut().poll(cx);
        let mut waiting = [1, 1, 1, 2].map(acquire);
        assert!(
            waiting
                .iter_mut()
                .all(|task| task.as_mut().poll(cx).is_pending())
        );
        let [next, cancelled, mut last, mut other] = waiting;
        drop((cancelled, first, next));
        assert!(last.as_mut().poll(cx).is_pending());
        assert!(other.as_mut().poll(cx).is_ready());
        assert!(last.as_mut().poll(cx).is_ready());
        assert_eq!(semaphore.state().free, 1);
    }
}
