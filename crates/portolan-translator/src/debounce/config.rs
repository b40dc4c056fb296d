use std::time::Duration;

use super::Lane;

/// Configures how long the loop collects changes before it translates them.
///
/// A change waits until there was no other change for the quiet period, but at most for the maximum, counted from the
/// first waiting change. The first change after a quiet period does not wait. Changes of endpoints have shorter times,
/// because requests may fail until clients get them.
///
/// Unless you call [`with_debounce`](crate::PublishLoopBuilder::with_debounce), an awaited
/// [`publish`](crate::Publisher::publish) or [`edit`](crate::Publisher::edit) also uses the shorter times, and takes
/// pending updates with it.
#[derive(Clone, Debug)]
pub struct DebounceConfig {
    config: Timing,
    endpoints: Timing,
    leading_edge: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    pub(super) quiet: Duration,
    pub(super) max: Duration,
}

impl DebounceConfig {
    /// Sets the quiet period. Default: 100 ms, or 10 ms for an awaited `publish` unless you call `with_debounce`. The longer
    /// time covers the burst of events of one deployment or one applied file.
    #[must_use]
    pub fn with_quiet(mut self, quiet: Duration) -> Self {
        self.config.quiet = quiet;
        self
    }

    /// Sets the maximum time that a change waits, even if other changes follow. Default: 1 s. If the maximum is shorter
    /// than the [quiet period](Self::with_quiet), it replaces the quiet period.
    #[must_use]
    pub fn with_max(mut self, max: Duration) -> Self {
        self.config.max = max;
        self
    }

    /// Like [`with_quiet`](Self::with_quiet), for changes of endpoints. Default: 10 ms.
    #[must_use]
    pub fn with_endpoint_quiet(mut self, quiet: Duration) -> Self {
        self.endpoints.quiet = quiet;
        self
    }

    /// Like [`with_max`](Self::with_max), for changes of endpoints. Default: 100 ms.
    #[must_use]
    pub fn with_endpoint_max(mut self, max: Duration) -> Self {
        self.endpoints.max = max;
        self
    }

    /// Sets whether the loop translates the first change after a quiet period at once. Default: yes. Otherwise each
    /// change waits for its quiet period, which saves one translation per burst.
    #[must_use]
    pub fn with_leading_edge(mut self, on: bool) -> Self {
        self.leading_edge = on;
        self
    }

    pub(super) fn timing(&self, lane: Lane) -> Timing {
        match lane {
            Lane::Config => self.config,
            Lane::Endpoints => self.endpoints,
        }
    }

    pub(super) fn has_leading_edge(&self) -> bool {
        self.leading_edge
    }
}

impl Default for DebounceConfig {
    fn default() -> Self {
        let timing = |quiet, max| Timing {
            quiet: Duration::from_millis(quiet),
            max: Duration::from_millis(max),
        };
        Self {
            config: timing(100, 1000),
            endpoints: timing(10, 100),
            leading_edge: true,
        }
    }
}
