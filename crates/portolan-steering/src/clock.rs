use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use portolan_core::internal::lock;

/// A smaller difference between the wall clock and the monotonic one is no step.
const MIN_STEP: Duration = Duration::from_secs(1);

/// Tokio's clock, which never goes back, and the time of day that follows from it.
///
/// The time of day is not read directly, so that it passes with the paused clock of a test. It takes the steps of the wall clock.
#[derive(Debug)]
pub(crate) struct Clock {
    started: tokio::time::Instant,
    /// The same moment on the clock of the machine, which no test pauses.
    really_started: std::time::Instant,
    wall: Mutex<WallClock>,
}

#[derive(Clone, Copy, Debug)]
struct WallClock {
    /// The time of day at the start, by the present setting of the wall clock.
    start: SystemTime,
    set_back: Duration,
}

impl Clock {
    pub(crate) fn start() -> Self {
        Self {
            started: tokio::time::Instant::now(),
            really_started: std::time::Instant::now(),
            wall: Mutex::new(WallClock {
                start: SystemTime::now(),
                set_back: Duration::ZERO,
            }),
        }
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    pub(crate) fn time(&self) -> SystemTime {
        self.time_at(self.elapsed())
    }

    pub(crate) fn time_at(&self, elapsed: Duration) -> SystemTime {
        self.wall().start + elapsed
    }

    /// The sum of the steps by which the wall clock was set back since the start.
    pub(crate) fn set_back(&self) -> Duration {
        self.wall().set_back
    }

    fn wall(&self) -> WallClock {
        let mut wall = lock(&self.wall);
        let before = self.really_started.elapsed();
        let now = SystemTime::now();
        // A thread that is interrupted between the two clocks must not see a step.
        let was_interrupted = self.really_started.elapsed().saturating_sub(before) > MIN_STEP / 10;
        if !was_interrupted && let Some(start) = now.checked_sub(before) {
            wall.follow(start);
        }
        *wall
    }
}

impl WallClock {
    fn follow(&mut self, start: SystemTime) {
        match start.duration_since(self.start) {
            Ok(forward) if forward >= MIN_STEP => self.start = start,
            Err(back) if back.duration() >= MIN_STEP => {
                self.start = start;
                self.set_back += back.duration();
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    /// A clock that started while the wall clock had another setting.
    fn started_at(start: impl FnOnce(SystemTime) -> SystemTime) -> Clock {
        let clock = Clock::start();
        let mut wall = lock(&clock.wall);
        wall.start = start(wall.start);
        drop(wall);
        clock
    }

    fn error_of(clock: &Clock) -> Duration {
        let error = clock.time().duration_since(SystemTime::now());
        error.unwrap_or_else(|early| early.duration())
    }

    #[test]
    fn the_time_follows_a_step_of_the_wall_clock_in_both_directions() {
        let slow = started_at(|start| start - HOUR);
        assert!(error_of(&slow) < HOUR / 60);
        assert_eq!(slow.set_back(), Duration::ZERO);
        let fast = started_at(|start| start + HOUR);
        assert!(error_of(&fast) < HOUR / 60);
        assert!(fast.set_back().abs_diff(HOUR) < HOUR / 60);
    }

    #[tokio::test(start_paused = true)]
    async fn virtual_time_is_no_step() {
        let clock = Clock::start();
        let start = clock.time();
        tokio::time::sleep(HOUR).await;
        assert!(clock.time() >= start + HOUR);
        assert_eq!(clock.set_back(), Duration::ZERO);
    }
}
