//! Limits connections that have not proved to be clients yet, so that silent peers cannot use up the connection limit.
//!
//! A connection's handshake passes through these [phases](Phase):
//!
//! | phase | ends with | has a deadline | a new connection can replace it |
//! |---|---|---|---|
//! | TLS, if the server has it | tonic's call of `connect_info` | yes | yes |
//! | preface | the first 24 bytes of HTTP/2 | yes, the same one | yes |
//! | admission, only with [`Listeners`] | the first admitted stream | no | yes |
//!
//! The connection's task owns its [`Handshake`]. Other tasks admit or replace it through the listener's [`Handshakes`], which
//! wakes that task with a [`Verdict`].

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use portolan_core::internal::{lock, unpoisoned};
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
        handshakes.pending().awaits_admission = true;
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
                if let Some(verdict) = pending.remove(peer, id) {
                    // The connection may be closing already.
                    let _ = verdict.send(Verdict::Admitted);
                }
            }
        }
    }
}

/// The unfinished handshakes of a listener.
#[derive(Debug, Default)]
pub(crate) struct Handshakes(Mutex<Pending>);

#[derive(Debug, Default)]
struct Pending {
    /// Whether a server reports admissions for this listener. Otherwise a handshake ends with the preface.
    awaits_admission: bool,
    last_id: u64,
    verdicts: EvictionOrder<oneshot::Sender<Verdict>>,
    /// The IDs by address, for admissions.
    peers: BTreeSet<(Option<SocketAddr>, u64)>,
}

/// How another task ends a handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Admitted,
    /// A new connection takes the place of this one.
    Replaced,
}

impl Handshakes {
    /// Starts the handshake of a connection.
    pub(crate) fn start(
        self: &Arc<Self>,
        peer: Option<SocketAddr>,
        timeout: Duration,
        layers: Layers,
    ) -> Handshake {
        let (sender, verdict) = oneshot::channel();
        let mut pending = self.pending();
        pending.last_id += 1;
        let id = pending.last_id;
        pending
            .verdicts
            .insert(peer.map(|peer| peer.ip()), id, sender);
        pending.peers.insert((peer, id));
        let phase = match layers {
            Layers::Http => Phase::Preface { received: 0 },
            Layers::TlsAndHttp => Phase::Tls,
        };
        Handshake {
            all: Arc::clone(self),
            id,
            peer,
            deadline: Box::pin(sleep(timeout)),
            verdict,
            phase: Mutex::new(phase),
        }
    }

    /// Closes a connection with an unfinished handshake. Returns whether there was one.
    pub(crate) fn cancel_one(&self) -> bool {
        let verdict = self.pending().verdicts.evict_if(|_| true);
        verdict.is_some_and(|verdict| verdict.send(Verdict::Replaced).is_ok())
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        lock(&self.0)
    }
}

impl Pending {
    /// Returns the sender for the handshake's verdict, unless it was replaced.
    fn remove(&mut self, peer: Option<SocketAddr>, id: u64) -> Option<oneshot::Sender<Verdict>> {
        self.peers.remove(&(peer, id));
        self.verdicts.remove(peer.map(|peer| peer.ip()), id)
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
    deadline: Pin<Box<Sleep>>,
    verdict: oneshot::Receiver<Verdict>,
    /// The lock is never contended. It exists because tonic reports the end of TLS through a shared reference.
    phase: Mutex<Phase>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The received bytes belong to the TLS handshake.
    Tls,
    /// The client has sent fewer than [`PREFACE`] bytes of HTTP/2.
    Preface {
        received: usize,
    },
    /// The client speaks HTTP/2, but has had no admitted stream.
    Admission,
    Complete,
    /// The deadline has passed, or the connection was replaced.
    Failed,
}

impl Handshake {
    /// Notes that no TLS handshake is left.
    pub(crate) fn secured(&self) {
        let mut phase = lock(&self.phase);
        if *phase == Phase::Tls {
            *phase = Phase::Preface { received: 0 };
        }
    }

    /// Notes received bytes. Returns whether the handshake is complete.
    pub(crate) fn received(&mut self, len: usize) -> bool {
        let phase = unpoisoned(self.phase.get_mut());
        if let Phase::Preface { received } = *phase {
            let received = received.saturating_add(len);
            *phase = if received < PREFACE {
                Phase::Preface { received }
            } else if self.all.pending().awaits_admission {
                Phase::Admission
            } else {
                Phase::Complete
            };
        }
        *phase == Phase::Complete
    }

    /// Waits for the admission of a stream. After an error, the connection must be closed.
    pub(crate) fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut phase = lock(&self.phase);
        loop {
            *phase = match *phase {
                Phase::Complete => return Poll::Ready(Ok(())),
                Phase::Failed => return Poll::Ready(Err(io::ErrorKind::TimedOut.into())),
                Phase::Tls | Phase::Preface { .. }
                    if self.deadline.as_mut().poll(cx).is_ready() =>
                {
                    Phase::Failed
                }
                Phase::Tls | Phase::Preface { .. } | Phase::Admission => {
                    // Both results are final phases, because the channel must not be polled again.
                    match ready!(Pin::new(&mut self.verdict).poll(cx)) {
                        Ok(Verdict::Admitted) => Phase::Complete,
                        Ok(Verdict::Replaced) | Err(_) => Phase::Failed,
                    }
                }
            };
        }
    }
}

impl Drop for Handshake {
    fn drop(&mut self) {
        self.all.pending().remove(self.peer, self.id);
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use tokio::time::advance;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(20);

    fn peer(port: u16) -> SocketAddr {
        ([127, 0, 0, 1], port).into()
    }

    /// A listener whose handshakes last until admission.
    fn served_listener() -> (Listeners, Arc<Handshakes>) {
        let listeners = Listeners::default();
        let all = Arc::default();
        listeners.add(&all);
        (listeners, all)
    }

    /// Whether the connection may stay open, or `None` while the handshake lasts.
    fn outcome(handshake: &mut Handshake) -> Option<bool> {
        match handshake.poll_end(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => Some(result.is_ok()),
            Poll::Pending => None,
        }
    }

    #[tokio::test]
    async fn a_handshake_ends_with_the_preface_if_no_server_reports_admissions() {
        let all = Arc::<Handshakes>::default();
        let mut handshake = all.start(Some(peer(1)), TIMEOUT, Layers::Http);
        assert!(!handshake.received(PREFACE - 1));
        assert!(handshake.received(1));
        drop(handshake);
        assert!(!all.cancel_one());
    }

    #[tokio::test]
    async fn bytes_of_the_tls_handshake_do_not_count_as_the_preface() {
        let all = Arc::<Handshakes>::default();
        let mut handshake = all.start(Some(peer(1)), TIMEOUT, Layers::TlsAndHttp);
        assert!(!handshake.received(500));
        handshake.secured();
        assert!(!handshake.received(PREFACE - 1));
        handshake.secured();
        assert!(handshake.received(1));
    }

    #[tokio::test(start_paused = true)]
    async fn the_deadline_applies_until_the_preface_is_complete() {
        let (_listeners, all) = served_listener();
        let mut in_tls = all.start(Some(peer(1)), TIMEOUT, Layers::TlsAndHttp);
        let mut in_preface = all.start(Some(peer(2)), TIMEOUT, Layers::Http);
        let mut not_admitted = all.start(Some(peer(3)), TIMEOUT, Layers::Http);
        assert!(!in_preface.received(PREFACE - 1));
        assert!(!not_admitted.received(PREFACE));
        assert_eq!(outcome(&mut in_preface), None);

        advance(TIMEOUT * 2).await;
        assert_eq!(outcome(&mut in_tls), Some(false));
        assert_eq!(outcome(&mut in_preface), Some(false));
        assert_eq!(outcome(&mut not_admitted), None);
    }

    #[tokio::test]
    async fn a_new_connection_replaces_only_one_without_an_admitted_stream() {
        let (listeners, all) = served_listener();
        let mut admitted = all.start(Some(peer(1)), TIMEOUT, Layers::Http);
        let mut idle = all.start(Some(peer(2)), TIMEOUT, Layers::Http);
        admitted.received(PREFACE);
        idle.received(PREFACE);
        listeners.admitted(peer(1));

        assert!(all.cancel_one());
        assert!(!all.cancel_one());
        assert_eq!(outcome(&mut admitted), Some(true));
        assert_eq!(outcome(&mut idle), Some(false));
    }

    #[tokio::test]
    async fn a_replaced_connection_keeps_failing_even_if_a_stream_is_admitted() {
        let (listeners, all) = served_listener();
        let mut handshake = all.start(Some(peer(1)), TIMEOUT, Layers::Http);
        handshake.received(PREFACE);
        assert!(all.cancel_one());
        listeners.admitted(peer(1));
        assert_eq!(outcome(&mut handshake), Some(false));
        assert_eq!(outcome(&mut handshake), Some(false));
    }
}
