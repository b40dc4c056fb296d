//! Writes the state of each route into its object. The counts are those of this process, so only one replica may do this.

use std::time::Duration;

use kube::Api;
use kube::api::{DynamicObject, Patch, PatchParams};
use portolan::tracked::{PartStatus, Tables};
use portolan::translator::{BoxError, Follower, Publisher, SourceState};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::ROUTES;
use super::translator::ROUTE;

/// The pause between two rounds. It doubles up to the maximum while writes fail.
const PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(30);
/// With many routes, the pause is also this multiple of the time that their comparison takes.
const IDLE_FACTOR: u32 = 50;
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// A round ends after this number of writes, so that its states do not become old, or after this number of errors.
const MAX_WRITES: usize = 500;
const MAX_ERRORS: usize = 5;
/// The limit for a message in characters. The text of a NACK comes from a proxy.
const MAX_MESSAGE: usize = 1024;

/// The `status` of a `Route`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    /// The generation of the `spec` that this status describes.
    pub observed_generation: Option<i64>,
    /// The summary.
    pub state: State,
    /// The reason for the state.
    pub message: String,
    /// The connected proxies.
    pub proxies: usize,
    /// The proxies that have ACKed the route.
    pub accepted_by: usize,
}

/// The summary of a [`Status`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::exhaustive_enums, reason = "not a library")]
pub enum State {
    /// Proxies are connected, and each one has ACKed the route.
    Accepted,
    /// The route is valid, but has not reached all proxies.
    Pending,
    /// The control plane leaves the route out.
    Invalid,
    /// A proxy has NACKed the route.
    Rejected,
}

impl Status {
    fn new(part: &PartStatus, observed_generation: Option<i64>) -> Self {
        let (state, message) = match &part.error {
            Some(error) => (State::Invalid, error.message().to_owned()),
            None if part.nacked > 0 => (State::Rejected, part.to_string()),
            None if part.nodes == 0 => (State::Pending, "no proxy is connected".to_owned()),
            None if part.acked < part.nodes => (State::Pending, part.to_string()),
            None => (State::Accepted, part.to_string()),
        };
        Self {
            observed_generation,
            state,
            message: message.chars().take(MAX_MESSAGE).collect(),
            proxies: part.nodes,
            accepted_by: if part.error.is_some() { 0 } else { part.acked },
        }
    }
}

/// Corrects each status that differs from the state of its route. A failed write never delays the proxies.
pub(super) async fn maintain(
    api: Api<DynamicObject>,
    publisher: Publisher<Tables, String>,
    source: Follower,
) {
    let mut pause = PAUSE;
    loop {
        // Without the source, the gateway knows neither the present routes nor its own writes.
        source
            .wait_for(|status| *status.state() == SourceState::Current)
            .await;
        let tables = publisher.tables().unwrap_or_default();
        // After the flush, no state is older than the generations in these tables.
        if publisher.flush().await.is_err() {
            return;
        }
        let start = Instant::now();
        let outdated = tables.entries(ROUTES, "").filter_map(|(key, object)| {
            let status = Status::new(&publisher.part_status(ROUTE, key), object.generation);
            (object.status.as_ref() != Some(&status)).then_some((key, status))
        });
        let outdated = outdated.collect();
        let idle = start.elapsed() * IDLE_FACTOR;
        pause = match write(&api, outdated).await {
            Ok(()) => PAUSE,
            Err(error) => {
                tracing::warn!("cannot write the status of a route: {error}");
                MAX_PAUSE.min(pause * 2)
            }
        };
        sleep(pause.max(idle)).await;
    }
}

/// Returns the first error.
async fn write(
    api: &Api<DynamicObject>,
    mut outdated: Vec<(&str, Status)>,
) -> Result<(), BoxError> {
    // The order is random, so that objects whose writes always fail do not keep the rest waiting.
    fastrand::shuffle(&mut outdated);
    let (params, mut errors) = (PatchParams::default(), Vec::<BoxError>::new());
    for (key, status) in outdated.into_iter().take(MAX_WRITES) {
        let name = key.rsplit('/').next().unwrap_or(key);
        let patch = Patch::Merge(json!({"status": status}));
        match timeout(WRITE_TIMEOUT, api.patch_status(name, &params, &patch)).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => errors.push(format!("{key}: {error}").into()),
            Err(_) => errors.push(format!("{key}: no response within {WRITE_TIMEOUT:?}").into()),
        }
        if errors.len() == MAX_ERRORS {
            break;
        }
    }
    errors.into_iter().next().map_or(Ok(()), Err)
}
