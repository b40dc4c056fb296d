use std::time::Duration;

/// The limits of an [`OnDemandCache`](super::OnDemandCache), since clients can request arbitrary names.
///
/// ```
/// use std::time::Duration;
///
/// use portolan_cache::OnDemandLimits;
///
/// // For a database with 16 connections, whose queries can take several seconds.
/// let limits = OnDemandLimits::default().with_at_once(16).with_deadline(Duration::from_secs(10));
/// ```
///
/// A lookup that exceeds a limit counts as [unavailable](super::Resolution::failed), so clients keep their resources. The cache logs
/// a warning, and tries again while a client is subscribed to the name.
#[derive(Clone, Copy, Debug)]
pub struct OnDemandLimits {
    at_once: usize,
    waiting: usize,
    kept: usize,
    deadline: Duration,
    retry_after: Duration,
}

impl OnDemandLimits {
    /// Sets the maximum number of concurrent resolutions. Default: 64.
    ///
    /// Repeated lookups get half of this number, rounded up, so that new names do not wait for them.
    #[must_use]
    pub fn with_at_once(mut self, resolutions: usize) -> Self {
        self.at_once = resolutions.max(1);
        self
    }

    /// Sets the maximum number of names that wait for a resolution, including running ones. Further names are unavailable
    /// until their retry. Default: 10,000.
    ///
    /// One group, and thus one client, gets at most half of this number, so that it cannot lock the others out.
    #[must_use]
    pub fn with_waiting(mut self, names: usize) -> Self {
        self.waiting = names;
        self
    }

    /// Sets the maximum number of results that are kept without a subscription, see [`Keep::For`](super::Keep::For).
    /// The oldest one is removed first. Default: 10,000.
    #[must_use]
    pub fn with_kept(mut self, answers: usize) -> Self {
        self.kept = answers;
        self
    }

    /// Sets the time after which a lookup fails. Default: 4 s.
    ///
    /// The time in the queue counts, and a later result is discarded.
    #[must_use]
    pub fn with_deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Sets the time after which a failed resolution is repeated while a client is subscribed to the name. Default: 10
    /// s.
    #[must_use]
    pub fn with_retry_after(mut self, wait: Duration) -> Self {
        self.retry_after = wait;
        self
    }

    pub(super) fn at_once(&self) -> usize {
        self.at_once
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting
    }

    pub(super) fn kept(&self) -> usize {
        self.kept
    }

    pub(super) fn deadline(&self) -> Duration {
        self.deadline
    }

    pub(super) fn retry_after(&self) -> Duration {
        self.retry_after
    }
}

impl Default for OnDemandLimits {
    fn default() -> Self {
        Self {
            at_once: 64,
            waiting: 10_000,
            kept: 10_000,
            deadline: Duration::from_secs(4),
            retry_after: Duration::from_secs(10),
        }
    }
}
