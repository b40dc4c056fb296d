use std::sync::Arc;
use std::time::Duration;

use dashmap::DashMap;
use portolan_core::StreamError;
use tokio::time::sleep;

use super::signal::{Flag, Signal};
use crate::limits::silent_streams::SilentStreams;
use crate::{CloseReason, StreamInfo};

/// Closes streams from outside of their tasks.
#[derive(Debug, Default)]
pub(crate) struct OpenStreams {
    pub(crate) silent: SilentStreams,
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

    /// Records the node or the group of a stream.
    pub(crate) fn update(&self, stream: &StreamInfo, signal: &Arc<Signal>) {
        let entry = (stream.clone(), Arc::clone(signal));
        if self.known.insert(stream.id(), entry).is_none() {
            self.silent.remove(stream);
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
