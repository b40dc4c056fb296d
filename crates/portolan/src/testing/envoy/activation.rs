//! Waits until Envoy serves the configuration that it has ACKed.

use std::time::Instant;

use super::admin::{Admin, Stats};
use super::endpoints::Endpoints;
use super::error::TestEnvoyError;
use super::poll::pause;
use super::streams::Streams;

/// Envoy's state at the end of the last wait.
#[derive(Debug, Default)]
pub(super) struct Activation {
    stats: Stats,
    endpoints: Endpoints,
}

impl Activation {
    /// `step` names what is awaited.
    pub(super) async fn wait(
        &mut self,
        admin: Admin,
        streams: &Streams,
        step: &mut String,
    ) -> Result<(), TestEnvoyError> {
        warm(admin, streams, step).await?;
        self.endpoints.catch_up(admin, step).await;
        // Envoy's main thread answers this only after it has run the merge timers that are due.
        let stats = warm(admin, streams, step).await?;

        let missing = stats.fetch_timeouts_since(&self.stats).join(", ");
        self.stats = stats;
        if missing.is_empty() {
            return Ok(());
        }
        Err(TestEnvoyError::new(format!(
            "Envoy's initial fetch timed out while warming {missing}; \
             check that the translator adds the endpoints, routes or secret with that name"
        )))
    }
}

/// Waits for a moment at which all responses are ACKed and nothing is warming.
async fn warm(admin: Admin, streams: &Streams, step: &mut String) -> Result<Stats, TestEnvoyError> {
    "Envoy to finish warming".clone_into(step);
    let started = Instant::now();
    loop {
        // Envoy ACKs a listener before it requests the routes, and a NACK of those routes also ends the warming. The
        // statistics therefore count only if the streams did not move while we read them.
        if let Some(before) = streams.acked_position()? {
            let stats = admin.stats().await;
            if stats.is_warm() && streams.acked_position()? == Some(before) {
                return Ok(stats);
            }
        }
        pause(started).await;
    }
}
