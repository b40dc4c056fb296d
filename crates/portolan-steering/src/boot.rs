//! The start of the machine. Its time of day changes with each step of the wall clock, and with nothing else. So a process can
//! also measure the steps that happened while no process was running.

use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::clock::time_of_zero;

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
