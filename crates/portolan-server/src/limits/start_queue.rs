//! Limits how many streams start at the same time. If all clients reconnect at once, they would otherwise delay each
//! other and the streams that are already open.
//!
//! A start lasts until the transport has taken the first response, and at most a second, because a slow connection uses little CPU
//! time. The size of that response is unknown before it is built, so a stream counts with the size of the previous one. One address can
//! use three quarters of both limits, because a lower share would slow down a fleet behind one proxy.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use portolan_core::internal::{PeerQueue, QueuePlace, lock};
use portolan_engine::internal::Request;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::StartStatus;

/// How long a stream waits for its start. Envoy waits 15 s for a resource before it continues without it. A stream that gets no start in
/// time ends as `Overloaded`.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// How long a stream counts as starting. A client with a slow connection needs longer for its first response, but little
/// processor time.
const MAX_START: Duration = Duration::from_secs(1);

/// How far the starts may be ahead of their rate. Timers are too coarse to start each stream on time.
const BURST: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug)]
pub(crate) struct StartLimits {
    pub(crate) streams: usize,
    pub(crate) bytes: usize,
    /// The average time between two starts.
    pub(crate) interval: Duration,
}

/// The streams that are starting, and those that wait for it.
#[derive(Debug)]
pub(crate) struct StartQueue {
    limits: StartLimits,
    state: Mutex<StartQueueState>,
    #[cfg(feature = "metrics")]
    gauges: crate::observe::StartGauges,
}

#[derive(Debug, Default)]
struct StartQueueState {
    /// First the clients without resources, since they serve no requests until they start. Then those with resources.
    waiting: [PeerQueue<(StreamKey, oneshot::Sender<()>)>; 2],
    /// The length of the first response of each starting stream.
    starting: BTreeMap<StreamKey, usize>,
    bytes: usize,
    /// The length of the newest first response. It is the estimate in `starting` until a stream calls `Start::sends`.
    last_len: usize,
    /// The time of the next start at an even rate.
    due: Option<Instant>,
    timer: Option<JoinHandle<()>>,
}

/// The address of a client, if known, and the number of its stream.
type StreamKey = (Option<IpAddr>, u64);

/// A stream that waits or starts, until this is dropped.
#[derive(Debug)]
pub(crate) struct Start {
    queue: Arc<StartQueue>,
    key: StreamKey,
    class: usize,
    place: QueuePlace,
    /// The time at which the stream no longer counts as starting.
    pub(crate) until: Instant,
}

impl StartQueue {
    pub(crate) fn new(limits: StartLimits) -> Arc<Self> {
        Arc::new(Self {
            limits,
            state: Mutex::default(),
            #[cfg(feature = "metrics")]
            gauges: Default::default(),
        })
    }

    /// Waits until a stream with this first request can start. Returns nothing if it takes too long.
    pub(crate) async fn enter(
        self: &Arc<Self>,
        stream: u64,
        peer: Option<SocketAddr>,
        first: &Request,
    ) -> Option<Start> {
        let key = (peer.map(|peer| peer.ip()), stream);
        let class = usize::from(has_resources(first));
        let (sender, granted) = oneshot::channel();
        let mut start = Start {
            queue: Arc::clone(self),
            key,
            class,
            place: self.change(|state| state.waiting[class].push(peer, (key, sender))),
            until: Instant::now(),
        };
        timeout(MAX_WAIT, granted).await.ok()?.ok()?;
        start.until = Instant::now() + MAX_START;
        Some(start)
    }

    pub(crate) fn status(&self) -> StartStatus {
        lock(&self.state).status()
    }

    /// Changes the state, and starts as many streams as the limits allow.
    fn change<T>(self: &Arc<Self>, change: impl FnOnce(&mut StartQueueState) -> T) -> T {
        let mut state = lock(&self.state);
        #[cfg(feature = "metrics")]
        let before = state.status();
        let result = change(&mut state);
        if let Some(pause) = state.start_streams(self.limits)
            && state.timer.as_ref().is_none_or(JoinHandle::is_finished)
            && let Ok(runtime) = Handle::try_current()
        {
            state.timer = Some(runtime.spawn(Arc::clone(self).continue_after(pause)));
        }
        #[cfg(feature = "metrics")]
        {
            let after = state.status();
            drop(state);
            self.gauges.change(before, after);
        }
        result
    }

    async fn continue_after(self: Arc<Self>, pause: Duration) {
        sleep(pause).await;
        self.change(|state| state.timer = None);
    }
}

impl StartQueueState {
    /// Returns the time until the next start if the rate prevents it.
    fn start_streams(&mut self, limits: StartLimits) -> Option<Duration> {
        while self.status().waiting > 0
            && self.starting.len() < limits.streams
            && self.bytes < limits.bytes
        {
            let now = Instant::now();
            let due = self.due.map_or(now, |due| due.max(now));
            if due > now + BURST {
                return Some(due - now - BURST);
            }
            // An address leaves a quarter of the limits to the others, even if it reads no response.
            let has_room = |address: Option<IpAddr>| {
                let own = self.starting.range((address, 0)..=(address, u64::MAX));
                let (streams, bytes) = own.fold((0, 0), |(streams, bytes), (_, len)| {
                    (streams + 1, bytes + len)
                });
                let fits = |used: usize, max: usize| used < max - max / 4;
                address.is_none() || fits(streams, limits.streams) && fits(bytes, limits.bytes)
            };
            let (key, granted) = self
                .waiting
                .iter_mut()
                .find_map(|class| class.pop_from(has_room))?;
            self.starting.insert(key, self.last_len);
            self.bytes += self.last_len;
            self.due = Some(due + limits.interval);
            // A stream that no longer waits is about to drop its `Start`.
            let _ = granted.send(());
        }
        None
    }

    fn status(&self) -> StartStatus {
        StartStatus {
            waiting: self.waiting.iter().map(PeerQueue::len).sum(),
            streams: self.starting.len(),
            bytes: self.bytes,
        }
    }
}

impl Start {
    /// Records the length of the response that the stream sends now.
    pub(crate) fn sends(&self, len: usize) {
        self.queue.change(|state| {
            state.bytes -= state.starting.insert(self.key, len).unwrap_or(0);
            state.bytes += len;
            state.last_len = len;
        });
    }
}

impl Drop for Start {
    fn drop(&mut self) {
        self.queue.change(|state| {
            state.waiting[self.class].remove(self.place);
            state.bytes -= state.starting.remove(&self.key).unwrap_or(0);
        });
    }
}

/// Whether the client has resources of an earlier stream, by its first request.
fn has_resources(first: &Request) -> bool {
    match first {
        Request::Sotw(request) => !request.version.is_empty(),
        Request::Delta(request) => !request.initial_versions.is_empty(),
        // `Request` can get more variants.
        _ => false,
    }
}
