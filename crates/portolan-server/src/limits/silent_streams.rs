//! Limits the streams that have not sent a request.
//!
//! They have no deadline, because an Envoy without subscriptions sends no request. The server only closes one to make room.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use portolan_core::internal::lock;
use tokio::time::Instant;

use super::eviction::EvictionOrder;
use crate::signal::Signal;
use crate::{CloseReason, StreamInfo};

/// How many streams may wait for their first request. They are not admitted yet, and each needs some kilobytes.
const MAX_SILENT: usize = 16_384;

/// The time for a first request while the server is at its limit of streams.
const GRACE: Duration = Duration::from_secs(1);

/// The streams without a request, and the times at which they opened.
#[derive(Debug, Default)]
pub(crate) struct SilentStreams(Mutex<EvictionOrder<(Instant, Arc<Signal>)>>);

impl SilentStreams {
    /// Closes a stream whose first request is late. Returns whether there was one.
    pub(crate) fn make_room(&self) -> bool {
        let late = self
            .silent()
            .evict_if(|(opened, _)| opened.elapsed() >= GRACE);
        late.is_some_and(|(_, signal)| signal.close(CloseReason::NoRequest))
    }

    pub(crate) fn add(&self, stream: &StreamInfo, signal: &Arc<Signal>) {
        let mut silent = self.silent();
        silent.insert(
            address(stream),
            stream.id(),
            (Instant::now(), Arc::clone(signal)),
        );
        let is_full = silent.len() > MAX_SILENT;
        if let Some((_, signal)) = silent.evict_if(|_| is_full) {
            signal.close(CloseReason::NoRequest);
        }
    }

    pub(crate) fn remove(&self, stream: &StreamInfo) {
        self.silent().remove(address(stream), stream.id());
    }

    fn silent(&self) -> MutexGuard<'_, EvictionOrder<(Instant, Arc<Signal>)>> {
        lock(&self.0)
    }
}

fn address(stream: &StreamInfo) -> Option<IpAddr> {
    stream.peer().address().map(|address| address.ip())
}
