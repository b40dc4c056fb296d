use std::time::Duration;

/// The limits of an [`OnDemandCache`](super::OnDemandCache), since clients can request arbitrary names.
///
/// If a name is not resolved in time, or exceeds a limit, the cache logs a warning, and tries again later while a client is
/// subscribed to the name. Until then, a previous result remains. A name without a previous result is reported as missing, so after
/// a restart a reconnecting client loses its resource. Choose limits within which all names of your fleet are resolved at once.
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
    #[must_use]
    pub fn with_at_once(mut self, resolutions: usize) -> Self {
        self.at_once = resolutions.max(1);
        self
    }

    /// Sets the maximum number of names that wait for a resolution, including running ones. Further names are reported
    /// as missing immediately. Default: 10,000.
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

    /// Sets the time after which a lookup fails. Default: 4 s. This is less than the 5 s after which Envoy fails a request that
    /// waits for an on-demand cluster.
    ///
    /// A name without a previous result is then reported as missing. The time in the queue counts, and a later result is discarded.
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
