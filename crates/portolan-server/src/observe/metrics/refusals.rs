use super::table::{RECORDER, REFUSED};
use crate::observe::Refusal;
use crate::panics::Panics;

const TOO_MANY_CONNECTIONS: &str = "too_many_connections";
const ACCEPT_FAILED: &str = "accept_failed";

/// Counts refused connections.
#[derive(Debug, Default)]
pub(crate) struct RefusalCounter(Panics);

impl RefusalCounter {
    pub(crate) fn count(&self, refusal: Refusal<'_>) {
        let reason = match refusal {
            Refusal::TooManyConnections { .. } => TOO_MANY_CONNECTIONS,
            Refusal::AcceptFailed(_) => ACCEPT_FAILED,
        };
        self.0
            .contain(RECORDER, || REFUSED.counter_of(&[reason]).increment(1));
    }
}

/// A rate in Prometheus only includes the first event of a series that exists before it.
pub(super) fn register() {
    REFUSED.describe();
    for reason in [TOO_MANY_CONNECTIONS, ACCEPT_FAILED] {
        REFUSED.counter_of(&[reason]).increment(0);
    }
}
