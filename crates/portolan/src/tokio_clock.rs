use std::future::Future;
use std::time::Duration;

use portolan_cache::Clock;
use tokio::time::{Instant, sleep};

/// Gives an [`OnDemandCache`](crate::OnDemandCache) the timers for the deadlines and retries of its lookups.
///
/// The caches depend on no runtime, so you pass this clock when you start the task that runs your resolver:
///
/// ```no_run
/// use portolan::TokioClock;
/// use portolan::cache::{Resolution, Resolutions, Resolver, RequestedName};
///
/// struct NoResources;
///
/// impl Resolver<String> for NoResources {
///     async fn resolve(&self, _name: &RequestedName<String>) -> Resolution {
///         Resolution::absent()
///     }
/// }
///
/// fn start(resolutions: Resolutions<String>) {
///     tokio::spawn(resolutions.run(NoResources, TokioClock::new()));
/// }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct TokioClock {
    start: Instant,
}

impl TokioClock {
    /// Creates a clock that starts now.
    #[must_use]
    pub fn new() -> Self {
        Self {
            start: Instant::now(),
        }
    }
}

impl Default for TokioClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for TokioClock {
    fn now(&self) -> Duration {
        self.start.elapsed()
    }

    fn sleep(&self, time: Duration) -> impl Future<Output = ()> + Send {
        sleep(time)
    }
}
