//! Decides when to translate: a state machine without a clock. `now` is the time since some fixed moment.
//!
//! ```text
//!          change, quiet before                    change, not quiet before
//!  idle ────────────────────────▶ due now    idle ───────────────────────────▶ waiting ─┐ change: waits anew,
//!   ▲                               │          ▲                                │   ▲    │ up to the maximum
//!   └────────── run ────────────────┘          └───── quiet or maximum: run ────┘   └────┘
//! ```
//!
//! There is one such state per lane, and one for awaited changes. A run covers all of them, because a model is a single
//! value that contains every change. The state machine ignores how long translations take, so a slow translation never
//! extends the maximum.

mod config;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub use self::config::DebounceConfig;
use self::config::Timing;

/// The slot for awaited changes, after those of the lanes. In the endpoint lane's slot, they would restart its quiet
/// period and delay endpoints.
const AWAITED: usize = Lane::ALL.len();
const SLOTS: usize = AWAITED + 1;

/// Combines changes into runs.
///
/// The interval between two runs is at least the quiet period of the lane that caused the second run, or its maximum if
/// that is shorter.
#[derive(Debug)]
pub(crate) struct Debounce {
    config: DebounceConfig,
    waiting: [Option<WaitingChanges>; SLOTS],
    last_run: Option<Duration>,
}

/// The changes in one slot since the last run.
#[derive(Clone, Copy, Debug)]
struct WaitingChanges {
    first: Duration,
    due: Duration,
    leading: bool,
}

impl Debounce {
    pub(crate) fn new(config: DebounceConfig) -> Self {
        Self {
            config,
            waiting: [None; SLOTS],
            last_run: None,
        }
    }

    /// Records a change. Call [`poll_run`](Self::poll_run) afterwards.
    pub(crate) fn change(&mut self, now: Duration, lane: Lane) {
        self.record(now, lane as usize, self.config.timing(lane));
    }

    /// Records that a caller awaits a change. A blocked caller cannot make further changes, so the short times of the
    /// endpoint lane apply. They still combine concurrent callers.
    pub(crate) fn awaited_change(&mut self, now: Duration) {
        self.record(now, AWAITED, self.config.timing(Lane::Endpoints));
    }

    fn record(&mut self, now: Duration, slot: usize, timing: Timing) {
        let quiet_since = |run: Duration| now.saturating_sub(run) >= timing.quiet;
        let leading = self.config.has_leading_edge() && self.last_run.is_none_or(quiet_since);
        let waiting = self.waiting[slot].get_or_insert(WaitingChanges {
            first: now,
            due: now,
            leading,
        });
        if !waiting.leading {
            let latest = waiting.first.saturating_add(timing.max);
            waiting.due = now.saturating_add(timing.quiet).min(latest);
        }
    }

    /// The time at which [`poll_run`](Self::poll_run) returns a run. Calls of the other methods can change it.
    pub(crate) fn poll_timeout(&self) -> Option<Duration> {
        self.waiting.iter().flatten().map(|w| w.due).min()
    }

    /// Starts a run for all changes so far, if one is due, and returns the time of the first of these changes.
    pub(crate) fn poll_run(&mut self, now: Duration) -> Option<Duration> {
        self.poll_timeout().filter(|due| *due <= now)?;
        self.run_now(now)
    }

    /// Like [`poll_run`](Self::poll_run), but does not wait until a run is due.
    pub(crate) fn run_now(&mut self, now: Duration) -> Option<Duration> {
        let first = self.waiting.iter().flatten().map(|w| w.first).min()?;
        self.waiting = [None; SLOTS];
        self.last_run = Some(now);
        Some(first)
    }
}

/// How urgent a change is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    Config,
    Endpoints,
}

impl Lane {
    pub(crate) const ALL: [Self; 2] = [Self::Config, Self::Endpoints];
}
