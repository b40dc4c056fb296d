use core::ops::RangeInclusive;
use core::time::Duration;

/// When the NACKed resources of one type are re-sent though they did not change: the client may have NACKed them for a reason
/// outside of them, such as a port that another process uses.
#[derive(Debug, Default)]
pub(crate) struct NackRetry {
    due: Option<Duration>,
    /// How often they were re-sent since the client last ACKed everything. Each attempt doubles the next wait.
    count: u32,
}

impl NackRetry {
    /// Schedules the next attempt if the client NACKed something, and otherwise starts over. `waits` are the first and the
    /// longest time between two attempts.
    pub(crate) fn schedule(
        &mut self,
        is_nacked: bool,
        waits: Option<&RangeInclusive<Duration>>,
        now: Duration,
    ) {
        let Some(waits) = waits.filter(|_| is_nacked) else {
            *self = Self::default();
            return;
        };
        let factor = 2_u32.saturating_pow(self.count);
        let wait = waits.start().saturating_mul(factor).min(*waits.end());
        self.due.get_or_insert_with(|| now.saturating_add(wait));
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.due
    }

    /// Returns whether the resources must be re-sent now.
    pub(crate) fn expire(&mut self, now: Duration) -> bool {
        let expires = self.due.take_if(|due| *due <= now).is_some();
        self.count += u32::from(expires);
        expires
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn the_wait_doubles_up_to_the_limit() {
        let waits = SECOND * 30..=SECOND * 100;
        let mut retry = NackRetry::default();
        let mut now = SECOND;
        for wait in [30, 60, 100, 100] {
            retry.schedule(true, Some(&waits), now);
            assert_eq!(retry.deadline(), Some(now + SECOND * wait));
            now += SECOND * wait;
            assert!(!retry.expire(now - SECOND) && retry.expire(now));
        }
        retry.schedule(false, Some(&waits), now);
        assert_eq!(retry.deadline(), None);
        retry.schedule(true, Some(&waits), now);
        assert_eq!(retry.deadline(), Some(now + SECOND * 30));
        retry.schedule(true, None, now);
        assert_eq!(retry.deadline(), None);
    }
}
