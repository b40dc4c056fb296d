use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use portolan_core::internal::lock;
use tokio::sync::oneshot;
use tokio::time::{Sleep, sleep};

use crate::limits::eviction::EvictionOrder;

/// The length of the HTTP/2 client preface. A client that sends less has not begun to speak HTTP/2. A TLS client answers the
/// server's SETTINGS with a record that is longer.
pub(crate) const PREFACE: usize = 24;

/// The listeners of a server. Their handshakes last until the server admits a stream, but have no deadline after the preface.
#[derive(Debug, Default)]
pub(crate) struct Listeners(Mutex<Vec<Weak<Handshakes>>>);

impl Listeners {
    pub(crate) fn add(&self, handshakes: &Arc<Handshakes>) {
        handshakes.until_admission.store(true, Ordering::Relaxed);
        let mut all = lock(&self.0);
        all.retain(|listener| listener.strong_count() > 0);
        all.push(Arc::downgrade(handshakes));
    }

    /// Ends the handshake of the connection from this address.
    pub(crate) fn admitted(&self, peer: SocketAddr) {
        let all = lock(&self.0);
        for handshakes in all.iter().filter_map(Weak::upgrade) {
            let mut pending = handshakes.pending();
            while let Some(&(peer, id)) = pending
                .peers
                .range((Some(peer), 0)..=(Some(peer), u64::MAX))
                .next()
            {
                pending.remove(peer, id);
            }
        }
    }
}

/// The unfinished handshakes of a listener.
#[derive(Debug, Default)]
pub(crate) struct Handshakes {
    pending: Mutex<Pending>,
    until_admission: AtomicBool,
}

#[derive(Debug, Default)]
struct Pending {
    last: u64,
    cancel: EvictionOrder<oneshot::Sender<()>>,
    peers: BTreeSet<(Option<SocketAddr>, u64)>,
}

impl Handshakes {
    /// Starts the handshake of a connection.
    pub(crate) fn start(
        self: &Arc<Self>,
        peer: Option<SocketAddr>,
        timeout: Duration,
        layers: Layers,
    ) -> Handshake {
        let (cancel, cancelled) = oneshot::channel();
        let mut pending = self.pending();
        pending.last += 1;
        let id = pending.last;
        pending
            .cancel
            .insert(peer.map(|peer| peer.ip()), id, cancel);
        pending.peers.insert((peer, id));
        Handshake {
            all: Arc::clone(self),
            id,
            peer,
            timeout: Box::pin(sleep(timeout)),
            cancelled,
            secured: AtomicBool::new(layers == Layers::Http),
            received: 0,
        }
    }

    /// Closes a connection with an unfinished handshake. Returns whether there was one.
    pub(crate) fn cancel_one(&self) -> bool {
        let cancel = self.pending().cancel.evict_if(|_| true);
        cancel.is_some_and(|cancel| cancel.send(()).is_ok())
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        lock(&self.pending)
    }
}

impl Pending {
    fn remove(&mut self, peer: Option<SocketAddr>, id: u64) {
        self.peers.remove(&(peer, id));
        self.cancel.remove(peer.map(|peer| peer.ip()), id);
    }
}

/// The handshakes that a client must complete before its connection counts as open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layers {
    /// The HTTP/2 preface.
    Http,
    /// A TLS handshake if the server has TLS, then the HTTP/2 preface. tonic reports the end of the first.
    TlsAndHttp,
}

/// A handshake that has not ended. Dropping it ends it.
#[derive(Debug)]
pub(crate) struct Handshake {
    all: Arc<Handshakes>,
    id: u64,
    peer: Option<SocketAddr>,
    timeout: Pin<Box<Sleep>>,
    cancelled: oneshot::Receiver<()>,
    secured: AtomicBool,
    received: usize,
}

impl Handshake {
    /// Notes that no TLS handshake is left.
    pub(crate) fn secured(&self) {
        self.secured.store(true, Ordering::Relaxed);
    }

    /// Notes received bytes. Returns whether the handshake is complete.
    pub(crate) fn received(&mut self, len: usize) -> bool {
        if self.secured.load(Ordering::Relaxed) {
            self.received = self.received.saturating_add(len);
        }
        self.received >= PREFACE && !self.all.until_admission.load(Ordering::Relaxed)
    }

    /// Waits for the admission of a stream. After an error, the connection must be closed.
    pub(crate) fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let is_late = self.received < PREFACE && self.timeout.as_mut().poll(cx).is_ready();
        // A value on the channel means that a new connection replaced this one, and a dropped sender means admission. After
        // admission the handshake is dropped, so a terminated channel is an earlier replacement, and must not be polled again.
        let failed = is_late
            || self.cancelled.is_terminated()
            || ready!(Pin::new(&mut self.cancelled).poll(cx)).is_ok();
        Poll::Ready(if failed {
            Err(io::ErrorKind::TimedOut.into())
        } else {
            Ok(())
        })
    }
}

impl Drop for Handshake {
    fn drop(&mut self) {
        self.all.pending().remove(self.peer, self.id);
    }
}
