use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dashmap::DashMap;
use portolan_core::StreamError;
use tokio::time::{Instant, sleep};

use super::signal::{Flag, Signal};
use crate::limits::eviction::EvictionOrder;
use crate::{CloseReason, StreamInfo};

/// How many streams may wait for their first request. They are not admitted yet, and each needs some kilobytes.
const MAX_SILENT: usize = 16_384;

/// The time for a first request while the server is at its limit of streams.
const GRACE: Duration = Duration::from_secs(1);

/// Closes streams from outside of their tasks.
#[derive(Debug, Default)]
pub(crate) struct OpenStreams {
    /// The streams without a request, and the times at which they opened.
    silent: Mutex<EvictionOrder<(Instant, Arc<Signal>)>>,
    /// The streams with a node.
    known: DashMap<u64, (StreamInfo, Arc<Signal>)>,
}

impl OpenStreams {
    /// Closes streams that have a node, and returns their number.
    pub(crate) fn close(
        &self,
        error: &StreamError,
        is_meant: impl Fn(&StreamInfo) -> bool,
    ) -> usize {
        close(&self.select(is_meant), error)
    }

    /// Like [`close`](Self::close), but first mutes the streams for this time.
    pub(crate) fn close_after(
        &self,
        delay: Duration,
        error: StreamError,
        is_meant: impl Fn(&StreamInfo) -> bool,
    ) -> usize {
        let streams = self.select(is_meant);
        let (len, delay) = (streams.len(), sleep(delay));
        streams.iter().for_each(|signal| signal.raise(Flag::Muted));
        tokio::spawn(async move {
            delay.await;
            close(&streams, &error);
        });
        len
    }

    /// Makes the streams with a node compute their deadlines again.
    pub(crate) fn wake_all(&self) {
        self.select(|_| true)
            .iter()
            .for_each(|signal| signal.interrupt());
    }

    fn select(&self, is_meant: impl Fn(&StreamInfo) -> bool) -> Vec<Arc<Signal>> {
        // `is_meant` must not run while the map is locked.
        let all: Vec<_> = self.known.iter().map(|stream| stream.clone()).collect();
        let meant = all.into_iter().filter(|(stream, _)| is_meant(stream));
        meant.map(|(_, signal)| signal).collect()
    }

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

    /// Records the node or the group of a stream.
    pub(crate) fn update(&self, stream: &StreamInfo, signal: &Arc<Signal>) {
        let entry = (stream.clone(), Arc::clone(signal));
        if self.known.insert(stream.id(), entry).is_none() {
            self.silent().remove(address(stream), stream.id());
        }
    }

    pub(crate) fn remove(&self, stream: &StreamInfo) {
        if self.known.remove(&stream.id()).is_none() {
            self.silent().remove(address(stream), stream.id());
        }
    }

    fn silent(&self) -> MutexGuard<'_, EvictionOrder<(Instant, Arc<Signal>)>> {
        self.silent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn close(streams: &[Arc<Signal>], error: &StreamError) -> usize {
    let closes = |signal: &&Arc<Signal>| signal.close(CloseReason::Revoked(error.clone()));
    streams.iter().filter(closes).count()
}

fn address(stream: &StreamInfo) -> Option<IpAddr> {
    stream.peer().address().map(|address| address.ip())
}
