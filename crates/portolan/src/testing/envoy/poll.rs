//! The pace and the limit of all waits. They measure real time, because Envoy ignores Tokio's clock.

use std::time::{Duration, Instant};

/// Twice Envoy's initial fetch timeout, so that a missing resource is reported as such.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

/// Sleeps between two polls. Long waits poll less often, to leave the CPU to parallel tests.
pub(super) async fn pause(waiting_since: Instant) {
    let interval = waiting_since.elapsed() / 10;
    tokio::time::sleep(interval.clamp(Duration::from_millis(2), Duration::from_millis(100))).await;
}
