//! Limits the time that publishers wait for their writes.

use std::time::{Duration, Instant};

/// Publishers wait for the disk during at most one in this many parts of the time.
const WAITING_SHARE: u32 = 4;
/// A wait for another group than before counts as this much longer. A change of many groups then soon stops waiting for a transaction
/// for each of them, however fast the disk is.
const PER_GROUP: Duration = Duration::from_millis(4);

/// The waits of the current period.
pub(super) struct Waited {
    since: Instant,
    total: Duration,
    last_group: Option<usize>,
}

impl Waited {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            since: now,
            total: Duration::ZERO,
            last_group: None,
        }
    }

    /// The time that the publisher of a group may wait now. `limit` is the time for a whole period.
    pub(super) fn left(&mut self, group: usize, limit: Duration, now: Instant) -> Duration {
        if now.duration_since(self.since) >= limit.saturating_mul(WAITING_SHARE) {
            *self = Self::new(now);
        }
        if self
            .last_group
            .replace(group)
            .is_some_and(|last| last != group)
        {
            self.add(PER_GROUP);
        }
        limit.saturating_sub(self.total)
    }

    pub(super) fn add(&mut self, time: Duration) {
        self.total += time;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_millis(250);

    #[test]
    fn a_change_of_many_groups_stops_waiting_until_the_next_period() {
        let now = Instant::now();
        let mut waited = Waited::new(now);
        assert!((0..1000).all(|_| waited.left(0, LIMIT, now) == LIMIT));
        let waits = (0..1000).filter(|group| !waited.left(*group, LIMIT, now).is_zero());
        assert_eq!(waits.count(), 63);
        assert_eq!(waited.left(0, LIMIT, now + 4 * LIMIT), LIMIT);
    }
}
