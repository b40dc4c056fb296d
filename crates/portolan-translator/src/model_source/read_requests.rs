use std::sync::Mutex;
use std::time::Duration;

use portolan_core::internal::lock;
use tokio::sync::watch;
use tokio::time::timeout;

/// The requests to read one source now.
#[derive(Debug, Default)]
pub(super) struct ReadRequests {
    newest: watch::Sender<u64>,
    /// The newest request at the start of the last read. `None` for a source that does not read on request.
    begun: Mutex<Option<u64>>,
}

impl ReadRequests {
    /// Returns the number of the new request.
    pub(super) fn request(&self) -> u64 {
        let mut number = 0;
        self.newest.send_modify(|newest| {
            *newest += 1;
            number = *newest;
        });
        number
    }

    /// The next result of the source answers all requests so far.
    pub(super) fn begin_read(&self) {
        let newest = *self.newest.borrow();
        *lock(&self.begun) = Some(newest);
    }

    pub(super) fn begun(&self) -> Option<u64> {
        *lock(&self.begun)
    }

    /// Waits at most for `limit`. Returns whether there is a request that the last read does not answer.
    pub(super) async fn wait(&self, limit: Duration) -> bool {
        let begun = self.begun().unwrap_or_default();
        let mut receiver = self.newest.subscribe();
        let requested = receiver.wait_for(|newest| *newest > begun);
        timeout(limit, requested).await.is_ok()
    }
}
