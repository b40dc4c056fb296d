use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Wake, Waker};

use portolan_core::internal::lock;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The times at which a source notified the announcer of changes.
///
/// The announcer wakes the streams in batches, which takes some time. The age of a change is measured from the
/// notification, not from the moment when a stream was woken.
#[derive(Debug, Default)]
pub(crate) struct NoticeTimes {
    rounds: Mutex<Rounds>,
    announcer: Notify,
}

#[derive(Debug, Default)]
struct Rounds {
    /// The notification for the current round.
    current: Option<Instant>,
    /// The first notification after the current round started.
    next: Option<Instant>,
}

impl NoticeTimes {
    /// Starts a round of announcing, or continues an unfinished one.
    pub(crate) fn begin_round(&self) {
        let mut rounds = self.rounds();
        let next = rounds.next.take();
        rounds.current = rounds.current.or(next);
    }

    /// All affected streams were woken.
    pub(crate) fn end_round(&self) {
        self.rounds().current = None;
    }

    /// The time of the notification for which a stream is being woken. If the source wakes its streams itself, this is
    /// the current time.
    pub(crate) fn moment(&self) -> Instant {
        self.rounds().current.unwrap_or_else(Instant::now)
    }

    /// The time of the notification for a change that a stream has loaded before it was woken.
    pub(crate) fn ahead(&self) -> Instant {
        let rounds = self.rounds();
        let notified_at = rounds.current.or(rounds.next);
        notified_at.unwrap_or_else(Instant::now)
    }

    pub(crate) fn waker(self: &Arc<Self>) -> Waker {
        Waker::from(Arc::clone(self))
    }

    /// Waits for a notification after the last wait. Only the announcer can use this.
    pub(crate) async fn notified(&self) {
        self.announcer.notified().await;
    }

    fn rounds(&self) -> MutexGuard<'_, Rounds> {
        lock(&self.rounds)
    }
}

impl Wake for NoticeTimes {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let now = Instant::now();
        self.rounds().next.get_or_insert(now);
        self.announcer.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn streams_are_woken_for_the_first_notification() {
        let notices = Arc::new(NoticeTimes::default());
        let waker = notices.waker();
        let first = Instant::now();
        waker.wake_by_ref();
        advance(Duration::from_secs(1)).await;
        waker.wake_by_ref();
        assert_eq!(notices.ahead(), first);
        notices.begin_round();
        assert_eq!(notices.moment(), first);

        advance(Duration::from_secs(1)).await;
        notices.begin_round();
        assert_eq!(notices.moment(), first, "the round is not complete");
        let second = Instant::now();
        waker.wake_by_ref();
        notices.end_round();

        advance(Duration::from_secs(1)).await;
        notices.begin_round();
        assert_eq!(
            notices.moment(),
            second,
            "the second notification came after the start of that round"
        );
        notices.end_round();
        assert_eq!(notices.moment(), Instant::now());
    }
}
