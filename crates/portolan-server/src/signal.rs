use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::Wake;

use portolan_core::internal::lock;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::CloseReason;
use crate::notice_times::NoticeTimes;

/// Notifications for the task of a stream. Setting a flag that is already set does not wake the task, so several
/// changes of the source result in only one turn.
#[derive(Debug, Default)]
pub(crate) struct Signal {
    raised: AtomicU8,
    notify: Notify,
    notices: Arc<NoticeTimes>,
    /// The time of the notification for which [`Flag::Changed`] is set.
    noticed: Mutex<Option<Instant>>,
    closed: OnceLock<Box<CloseReason>>,
}

/// A kind of notification.
#[derive(Clone, Copy, Debug)]
#[repr(u8)]
pub(crate) enum Flag {
    /// The source may have changed. The task resets it before it loads a publication.
    Changed = 1,
    /// The transport requests a response. `ResponseSender::send` resets it. The three flags below are never reset.
    Writable = 1 << 1,
    /// The transport has taken the final status.
    Finished = 1 << 2,
    /// The transport dropped the response.
    Disconnected = 1 << 3,
    /// The stream closes soon, and sends no further response.
    Muted = 1 << 4,
}

impl Signal {
    pub(crate) fn new(notices: &Arc<NoticeTimes>) -> Self {
        Self {
            notices: Arc::clone(notices),
            ..Self::default()
        }
    }

    pub(crate) fn raise(&self, flag: Flag) {
        let before = self.raised.fetch_or(flag as u8, Ordering::AcqRel);
        if before & flag as u8 == 0 {
            self.notify.notify_one();
        }
    }

    /// Resets a flag and returns whether it was set. Data that was written before setting it is visible afterwards.
    pub(crate) fn take(&self, flag: Flag) -> bool {
        self.raised.fetch_and(!(flag as u8), Ordering::AcqRel) & flag as u8 != 0
    }

    /// Resets [`Flag::Changed`]. If it was set, returns the time of the first notification.
    pub(crate) fn take_changed(&self) -> Option<Instant> {
        if !self.take(Flag::Changed) {
            return None;
        }
        let noticed = self.noticed().take();
        Some(noticed.unwrap_or_else(Instant::now))
    }

    fn noticed(&self) -> MutexGuard<'_, Option<Instant>> {
        lock(&self.noticed)
    }

    pub(crate) fn is_up(&self, flag: Flag) -> bool {
        self.raised.load(Ordering::Acquire) & flag as u8 != 0
    }

    /// Waits until a flag is set after the last wait. Only one task can use this.
    pub(crate) async fn raised(&self) {
        self.notify.notified().await;
    }

    /// Ends the current or next wait without a flag.
    pub(crate) fn interrupt(&self) {
        self.notify.notify_one();
    }

    /// Makes the task close the stream. Returns whether this is the first reason.
    pub(crate) fn close(&self, reason: CloseReason) -> bool {
        let is_first = self.closed.set(Box::new(reason)).is_ok();
        self.interrupt();
        is_first
    }

    /// Fails if the client has disconnected, or if the stream has to [close](Self::close).
    pub(crate) fn check_open(&self) -> Result<(), CloseReason> {
        match self.closed.get() {
            Some(reason) => Err(CloseReason::clone(reason)),
            None if self.is_up(Flag::Disconnected) => Err(CloseReason::Disconnected),
            None => Ok(()),
        }
    }

    /// Waits until [`check_open`](Self::check_open) fails. Only one task can use this.
    pub(crate) async fn closed(&self) -> CloseReason {
        loop {
            match self.check_open() {
                Ok(()) => self.raised().await,
                Err(reason) => return reason,
            }
        }
    }
}

/// The waker for a source. It can be woken after the stream has ended.
impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_up(Flag::Changed) {
            let moment = self.notices.moment();
            // Set the time before the flag, so that the reader of the flag finds it.
            self.noticed().get_or_insert(moment);
        }
        self.raise(Flag::Changed);
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;
    use std::time::Duration;

    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_age_of_a_change_counts_from_its_first_notification() {
        let notices = Arc::default();
        let signal = Arc::new(Signal::new(&notices));
        assert_eq!(signal.take_changed(), None);
        let source = Waker::from(Arc::clone(&signal));

        let notified_at = Instant::now();
        notices.waker().wake();
        advance(Duration::from_secs(1)).await;
        notices.begin_round();
        source.wake_by_ref();
        notices.end_round();
        advance(Duration::from_secs(1)).await;
        source.wake_by_ref();
        assert_eq!(signal.take_changed(), Some(notified_at));
        assert_eq!(signal.take_changed(), None);

        source.wake();
        assert_eq!(signal.take_changed(), Some(Instant::now()));
    }
}
