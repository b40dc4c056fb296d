use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dashmap::DashMap;
use portolan_core::{Peer, StreamError, StreamErrorKind};
use tokio::time::sleep;

use crate::limits::silent_streams::SilentStreams;
use crate::signal::{Flag, Signal};
use crate::{CloseReason, StreamInfo};

/// Closes streams from outside of their tasks.
#[derive(Debug, Default)]
pub(crate) struct OpenStreams {
    pub(crate) silent: SilentStreams,
    /// The streams with a node.
    known: DashMap<u64, (StreamInfo, Arc<Signal>)>,
    revocations: AtomicU64,
}

impl OpenStreams {
    /// Closes streams that have a node, and returns their number.
    pub(crate) fn close(
        &self,
        error: &StreamError,
        is_meant: impl Fn(&StreamInfo) -> bool,
    ) -> usize {
        self.count_revocation(error);
        close(&self.select(is_meant), error)
    }

    /// Like [`close`](Self::close), but first mutes the streams for this time.
    pub(crate) fn close_after(
        &self,
        delay: Duration,
        error: StreamError,
        is_meant: impl Fn(&StreamInfo) -> bool,
    ) -> usize {
        self.count_revocation(&error);
        let streams = self.select(is_meant);
        let len = streams.len();
        let delay = sleep(delay);
        for signal in &streams {
            signal.raise(Flag::Muted);
        }
        tokio::spawn(async move {
            delay.await;
            close(&streams, &error);
        });
        len
    }

    /// The number of calls so far that revoke a permission.
    ///
    /// A call cannot select a stream by a group or an attached value that the stream does not have yet. So a stream reads this number
    /// before its admission, and again after its last [`update`](Self::update). If the numbers differ, it repeats the admission. One
    /// repetition is enough, because later calls see the complete stream.
    pub(crate) fn revocations(&self) -> u64 {
        self.revocations.load(Ordering::SeqCst)
    }

    /// Must precede the selection, so that each stream is either selected with all its values or sees the new number.
    fn count_revocation(&self, error: &StreamError) {
        // This error asks clients to reconnect, as the balancer does all the time. It revokes nothing.
        if error.kind() != StreamErrorKind::Unavailable {
            self.revocations.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Makes the streams with a node compute their deadlines again. A shutdown needs this, because a driver does not watch the drain.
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

    /// Records the node or the group of a stream.
    pub(crate) fn update(&self, stream: &StreamInfo, signal: &Arc<Signal>) {
        let entry = (stream.clone(), Arc::clone(signal));
        if self.known.insert(stream.id(), entry).is_none() {
            self.silent.remove(stream);
        }
    }

    /// Records the values that the admission of a stream has attached so far.
    pub(crate) fn update_peer(&self, stream_id: u64, peer: Peer) {
        if let Some(mut entry) = self.known.get_mut(&stream_id) {
            let (stream, _) = entry.value_mut();
            // An attached value can have a destructor, which must not run while the map is locked.
            let replaced = stream.peer().clone();
            stream.set_peer(peer);
            drop(entry);
            drop(replaced);
        }
    }

    pub(crate) fn remove(&self, stream: &StreamInfo) {
        if self.known.remove(&stream.id()).is_none() {
            self.silent.remove(stream);
        }
    }
}

fn close(streams: &[Arc<Signal>], error: &StreamError) -> usize {
    let closes = |signal: &&Arc<Signal>| signal.close(CloseReason::Revoked(error.clone()));
    streams.iter().filter(closes).count()
}
