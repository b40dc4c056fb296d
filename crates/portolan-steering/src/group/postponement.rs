//! Decides when an endpoint edit writes the whole archive of its group.
//!
//! Such a write replaces the index of the whole history, and the endpoints of a mesh change many times a second. So it starts a *pause*
//! of 5 s. An edit during the pause writes only its endpoints, and the write of the archive is postponed:
//!
//! | second | the publisher changes | the disk gets |
//! |--:|---|---|
//! | 0 | endpoints | the archive |
//! | 1, 2 | endpoints | the endpoints |
//! | 5 | | the archive |
//! | 6 | endpoints | the endpoints |
//! | 7 | a route | the archive |
//! | 20 | endpoints | the archive |

use std::time::Duration;

const PAUSE: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Postponement {
    end_of_pause: Duration,
    has_postponed: bool,
}

impl Postponement {
    /// Notes an edit. With `false`, the caller must write the archive now.
    pub(crate) fn try_postpone(&mut self, now: Duration) -> bool {
        if now < self.end_of_pause {
            self.has_postponed = true;
            return true;
        }
        self.end_of_pause = now + PAUSE;
        false
    }

    /// The time of the postponed write, if there is one.
    pub(crate) fn due(&self) -> Option<Duration> {
        self.has_postponed.then_some(self.end_of_pause)
    }

    /// Any write of the archive includes the postponed one.
    pub(crate) fn archive_written(&mut self, now: Duration) {
        if self.has_postponed {
            self.has_postponed = false;
            self.end_of_pause = now + PAUSE;
        }
    }
}
