use std::collections::BTreeMap;
use std::ffi::OsString;
use std::time::Duration;

use crate::server::TICK;

/// A reading of the CPU clocks of a [`Server`](crate::Server). The default is the reading at its start.
///
/// Linux has the time of each running thread in nanoseconds. The time of the process includes the threads that have ended, but
/// has steps of 10 ms, which is a tenth of a short phase.
#[derive(Clone, Debug, Default)]
pub struct CpuTime {
    pub(crate) process: Duration,
    pub(crate) threads: BTreeMap<OsString, Duration>,
}

impl CpuTime {
    /// The CPU time between two readings. It is exact, unless a thread has worked and ended between them. Then it can be wrong by 40 ms.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Duration {
        let mut of_threads = Duration::ZERO;
        for (id, time) in &self.threads {
            let before = earlier.threads.get(id).copied().unwrap_or_default();
            of_threads += time.saturating_sub(before);
        }
        let of_process = self.process.saturating_sub(earlier.process);
        // The user time and the system time of the process are rounded separately.
        let lacks_a_thread = of_process > of_threads + 2 * TICK;
        if lacks_a_thread {
            of_process
        } else {
            of_threads
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(process: u64, threads: &[(&str, u64)]) -> CpuTime {
        let thread = |&(id, time): &(&str, u64)| (id.into(), Duration::from_millis(time));
        CpuTime {
            process: Duration::from_millis(process),
            threads: threads.iter().map(thread).collect(),
        }
    }

    #[test]
    fn the_time_is_exact_if_only_idle_threads_have_ended() {
        let earlier = reading(500, &[("main", 104), ("idle", 400)]);
        let later = reading(520, &[("main", 111), ("new", 6)]);
        assert_eq!(later.since(&earlier), Duration::from_millis(13));
    }

    #[test]
    fn the_time_includes_a_thread_that_has_worked_and_ended() {
        let earlier = reading(100, &[("main", 104)]);
        let later = reading(400, &[("main", 111)]);
        assert_eq!(later.since(&earlier), Duration::from_millis(300));
    }
}
