use std::hash::{BuildHasher, RandomState};
use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant, SystemTime};

use portolan_core::internal::lock;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// A smaller difference between the wall clock and a monotonic one is no step.
const MIN_STEP: Duration = Duration::from_secs(1);

/// Tokio's clock, which never goes back, and the time of day that follows from it.
///
/// The time of day is not read directly, so that it passes with the paused clock of a test. It takes the steps of the wall clock.
#[derive(Debug)]
pub(crate) struct Clock {
    started: tokio::time::Instant,
    /// The same moment on the clock of the machine, which no test pauses.
    really_started: Instant,
    /// The time of day at the start, by the present setting of the wall clock.
    start: Mutex<SystemTime>,
}

impl Clock {
    pub(crate) fn start() -> Self {
        Self {
            started: tokio::time::Instant::now(),
            really_started: Instant::now(),
            start: Mutex::new(SystemTime::now()),
        }
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    pub(crate) fn time(&self) -> SystemTime {
        self.time_at(self.elapsed())
    }

    pub(crate) fn time_at(&self, elapsed: Duration) -> SystemTime {
        let mut start = lock(&self.start);
        let present = time_of_zero(|| self.really_started.elapsed());
        if is_step(*start, present) {
            *start = present;
        }
        *start + elapsed
    }
}

/// The time of day at which a monotonic clock showed zero, by the present setting of the wall clock.
pub(crate) fn time_of_zero(monotonic: impl Fn() -> Duration) -> SystemTime {
    loop {
        let before = monotonic();
        let now = SystemTime::now();
        // A thread that is interrupted between the two clocks would see a step.
        let was_interrupted = monotonic().saturating_sub(before) > MIN_STEP / 10;
        if !was_interrupted {
            return now.checked_sub(before).unwrap_or(now);
        }
    }
}

/// Whether the wall clock has stepped between two results of [`time_of_zero`].
pub(crate) fn is_step(old: SystemTime, new: SystemTime) -> bool {
    let length = new.duration_since(old);
    length.unwrap_or_else(|back| back.duration()) >= MIN_STEP
}

/// The start of the machine. Its time of day changes with each step of the wall clock, and with nothing else. So a process can
/// also measure the steps that happened while no process was running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Boot {
    /// Differs between machines, and after a reboot.
    pub(crate) id: u64,
    /// By the setting that the wall clock had when this value was read.
    pub(crate) time: SystemTime,
}

impl Boot {
    pub(crate) fn read() -> Self {
        static ID: LazyLock<u64> = LazyLock::new(read_id);
        Self {
            id: *ID,
            time: time_of_zero(uptime),
        }
    }
}

/// Only Linux has this file. On other systems, each start of the process counts as a reboot.
fn read_id() -> u64 {
    let Ok(text) = std::fs::read("/proc/sys/kernel/random/boot_id") else {
        return RandomState::new().hash_one(());
    };
    let digest = Sha256::digest(text);
    u64::from_le_bytes(std::array::from_fn(|position| digest[position]))
}

/// Unlike `Instant`, this clock goes on while the machine is suspended. So the end of a suspension is no step.
#[cfg(unix)]
fn uptime() -> Duration {
    use rustix::time::{ClockId, clock_gettime};

    #[cfg(target_os = "linux")]
    let clock = ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = ClockId::Monotonic;
    Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}

#[cfg(not(unix))]
fn uptime() -> Duration {
    use std::time::Instant;

    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    #[test]
    fn the_time_follows_a_step_of_the_wall_clock_in_both_directions() {
        for wrong_start in [SystemTime::now() - HOUR, SystemTime::now() + HOUR] {
            let clock = Clock::start();
            *lock(&clock.start) = wrong_start;
            let error = clock.time().duration_since(SystemTime::now());
            assert!(error.unwrap_or_else(|early| early.duration()) < HOUR / 60);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn virtual_time_is_no_step() {
        let clock = Clock::start();
        let start = clock.time();
        tokio::time::sleep(HOUR).await;
        assert!(clock.time() >= start + HOUR);
    }
}
