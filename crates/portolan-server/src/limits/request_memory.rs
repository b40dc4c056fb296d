//! The memory for requests that have not arrived completely.

use std::collections::HashMap;
use std::fmt;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use portolan_core::internal::lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::RequestError;
use crate::limits::large_work::Stage;
use crate::limits::spare_buffers::SpareBuffers;

/// How long a request may take to arrive after its memory was reserved.
const TIMEOUT: Duration = Duration::from_mins(1);

/// While others wait for memory, a request must arrive at this rate in bytes per second, apart from the grace.
const MIN_RATE: f64 = 256.0 * 1024.0;
const GRACE: Duration = Duration::from_secs(2);

/// How often the server checks the rate.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How many requests of one connection may wait for memory. The transport buffers the beginning of each. Together they must
/// leave room in the connection's window, or the requests that have memory could not arrive.
const MAX_WAITING: usize = 64;

/// A budget for the bytes of requests that are arriving: for each connection, and for all together.
///
/// A request gets memory for its whole length before the server reads on. Otherwise many requests that are half read could
/// each wait for the memory that the others have.
#[derive(Debug)]
pub(crate) struct RequestMemory {
    all: Arc<Semaphore>,
    /// The part of `all` that first requests can use. They precede admission, so the rest stays free for admitted streams.
    starting: Arc<Semaphore>,
    per_connection: usize,
    /// The bytes that each connection has besides `all`.
    own: usize,
    /// Requests that wait for other connections. While there are any, `MIN_RATE` applies to the requests with permits of `all`.
    waiting: AtomicUsize,
    connections: Mutex<HashMap<Option<SocketAddr>, Usage>>,
    pub(crate) spare: SpareBuffers,
}

/// The part of one connection.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    bytes: usize,
    waiting: usize,
}

impl RequestMemory {
    /// A budget of `bytes`, of which a connection can use a quarter, but at least one request of the largest size.
    pub(crate) fn new(bytes: usize, max_request: usize) -> Self {
        // The length of a gRPC message has 32 bits.
        let max_request = max_request.min(u32::MAX as usize);
        let bytes = bytes.max(max_request).min(Semaphore::MAX_PERMITS);
        Self {
            all: Arc::new(Semaphore::new(bytes)),
            starting: Arc::new(Semaphore::new(max_request.max(bytes / 2))),
            own: bytes / 2048,
            per_connection: max_request.max(bytes / 4),
            waiting: AtomicUsize::new(0),
            connections: Mutex::default(),
            spare: SpareBuffers::default(),
        }
    }

    /// Reserves memory for a request. Waits if other connections use all of it.
    ///
    /// # Errors
    /// Returns an error if this connection uses too much.
    async fn reserve(
        self: Arc<Self>,
        stage: Stage,
        peer: Option<SocketAddr>,
        len: usize,
    ) -> Result<Reservation, RequestError> {
        let part = ConnectionBytes::new(&self, peer, len)?;
        let count = u32::try_from(len).unwrap_or(u32::MAX);
        let pools: &[_] = match stage {
            _ if part.fits_own => &[],
            Stage::Starting => &[&self.starting, &self.all],
            Stage::Open => &[&self.all],
        };
        let mut permits = Vec::new();
        for &pool in pools {
            permits.push(match Arc::clone(pool).try_acquire_many_owned(count) {
                Ok(permit) => permit,
                Err(_) => {
                    let _waiting = Waiting::new(&part)?;
                    let permit = Arc::clone(pool).acquire_many_owned(count).await;
                    permit.expect("the semaphore is never closed")
                }
            });
        }
        Ok(Reservation {
            permits,
            _part: part,
        })
    }

    #[cfg(test)]
    pub(crate) fn unused(&self) -> usize {
        self.all.available_permits()
    }

    fn connections(&self) -> MutexGuard<'_, HashMap<Option<SocketAddr>, Usage>> {
        lock(&self.connections)
    }
}

/// The memory of one request.
#[derive(Debug)]
pub(crate) struct Reservation {
    /// Empty if the request fits into the connection's own memory.
    permits: Vec<OwnedSemaphorePermit>,
    _part: ConnectionBytes,
}

/// Bytes that count for a connection.
#[derive(Debug)]
struct ConnectionBytes {
    budget: Arc<RequestMemory>,
    peer: Option<SocketAddr>,
    len: usize,
    fits_own: bool,
}

impl ConnectionBytes {
    fn new(
        budget: &Arc<RequestMemory>,
        peer: Option<SocketAddr>,
        len: usize,
    ) -> Result<Self, RequestError> {
        let mut connections = budget.connections();
        let usage = connections.entry(peer).or_default();
        // Without an address, the server cannot distinguish the connections.
        if peer.is_some() && usage.bytes + len > budget.per_connection {
            return Err(RequestError::TooMuchUnread);
        }
        usage.bytes += len;
        let fits_own = usage.bytes <= budget.own;
        drop(connections);
        Ok(Self {
            budget: Arc::clone(budget),
            peer,
            len,
            fits_own,
        })
    }
}

impl Drop for ConnectionBytes {
    fn drop(&mut self) {
        let mut connections = self.budget.connections();
        if let Some(usage) = connections.get_mut(&self.peer) {
            usage.bytes -= self.len;
            if usage.bytes == 0 {
                connections.remove(&self.peer);
            }
        }
    }
}

/// Counts a request that waits for memory.
struct Waiting<'a>(&'a ConnectionBytes);

impl<'a> Waiting<'a> {
    fn new(part: &'a ConnectionBytes) -> Result<Self, RequestError> {
        let mut connections = part.budget.connections();
        let usage = connections.entry(part.peer).or_default();
        if part.peer.is_some() && usage.waiting == MAX_WAITING {
            return Err(RequestError::TooMuchUnread);
        }
        usage.waiting += 1;
        part.budget.waiting.fetch_add(1, Ordering::Relaxed);
        Ok(Self(part))
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let ConnectionBytes { budget, peer, .. } = self.0;
        budget.waiting.fetch_sub(1, Ordering::Relaxed);
        if let Some(usage) = budget.connections().get_mut(peer) {
            usage.waiting -= 1;
        }
    }
}

/// A request of which a part has arrived.
#[derive(Debug)]
pub(crate) struct Arriving {
    budget: Arc<RequestMemory>,
    stage: Stage,
    memory: ReservationState,
    since: Instant,
}

enum ReservationState {
    /// The length is not known yet.
    Unknown,
    Waiting(Pin<Box<dyn Future<Output = Result<Reservation, RequestError>> + Send>>),
    Reserved(Reservation),
}

impl Arriving {
    pub(crate) fn new(budget: &Arc<RequestMemory>, stage: Stage) -> Self {
        Self {
            budget: Arc::clone(budget),
            stage,
            memory: ReservationState::Unknown,
            since: Instant::now(),
        }
    }

    /// Waits for memory for a request of this length. Returns whether it was reserved just now. The request keeps its place in
    /// the queue if the wait is cancelled.
    pub(crate) async fn reserve(
        &mut self,
        peer: Option<SocketAddr>,
        len: usize,
    ) -> Result<bool, RequestError> {
        if let ReservationState::Unknown = self.memory {
            let reservation = Arc::clone(&self.budget).reserve(self.stage, peer, len);
            self.memory = ReservationState::Waiting(Box::pin(reservation));
        }
        let ReservationState::Waiting(reservation) = &mut self.memory else {
            return Ok(false);
        };
        let reservation = reservation.as_mut().await?;
        self.memory = ReservationState::Reserved(reservation);
        self.since = Instant::now();
        Ok(true)
    }

    pub(crate) fn into_reservation(self) -> Option<Reservation> {
        match self.memory {
            ReservationState::Reserved(reservation) => Some(reservation),
            _ => None,
        }
    }

    /// When to check whether the request arrives too slowly.
    pub(crate) fn next_check(&self) -> Instant {
        (Instant::now() + CHECK_INTERVAL).min(self.since + TIMEOUT)
    }

    /// Checks a request of which `received` bytes have arrived.
    pub(crate) fn check(&self, received: usize) -> Result<(), RequestError> {
        let elapsed = self.since.elapsed();
        let expected = elapsed.saturating_sub(GRACE).as_secs_f64() * MIN_RATE;
        let is_shared = matches!(&self.memory, ReservationState::Reserved(memory) if !memory.permits.is_empty());
        let others_wait = is_shared && self.budget.waiting.load(Ordering::Relaxed) > 0;
        if elapsed >= TIMEOUT || others_wait && (received as f64) < expected {
            Err(RequestError::TooSlow { after: elapsed })
        } else {
            Ok(())
        }
    }
}

impl fmt::Debug for ReservationState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "Unknown",
            Self::Waiting(_) => "Waiting",
            Self::Reserved(_) => "Reserved",
        })
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    fn peer(port: u16) -> Option<SocketAddr> {
        Some(([127, 0, 0, 1], port).into())
    }

    fn budget() -> Arc<RequestMemory> {
        Arc::new(RequestMemory::new(1000, 250))
    }

    async fn reserved(budget: &Arc<RequestMemory>, port: u16, len: usize) -> Arriving {
        let mut arriving = Arriving::new(budget, Stage::Open);
        assert_eq!(arriving.reserve(peer(port), len).await, Ok(true));
        assert_eq!(arriving.reserve(peer(port), len).await, Ok(false));
        arriving
    }

    /// Whether there is memory now.
    async fn is_free(arriving: &mut Arriving, port: u16, len: usize) -> bool {
        let mut reservation = std::pin::pin!(arriving.reserve(peer(port), len));
        let waits = std::future::poll_fn(|cx| {
            std::task::Poll::Ready(reservation.as_mut().poll(cx).is_pending())
        });
        !waits.await
    }

    #[tokio::test]
    async fn one_connection_can_use_a_quarter_of_the_memory() {
        let budget = budget();
        let first = reserved(&budget, 1, 200).await;
        let too_much = Arriving::new(&budget, Stage::Open)
            .reserve(peer(1), 51)
            .await;
        assert_eq!(too_much, Err(RequestError::TooMuchUnread));
        reserved(&budget, 2, 250).await;
        drop(first);
        reserved(&budget, 1, 250).await;
        assert!(budget.connections().is_empty());
        assert_eq!(budget.unused(), 1000);
    }

    #[tokio::test]
    async fn a_request_waits_for_the_memory_of_others_and_keeps_its_place_if_cancelled() {
        let budget = budget();
        let mut held = Vec::new();
        for port in 0..4 {
            held.push(reserved(&budget, port, 250).await);
        }
        let (mut first, mut second) = (
            Arriving::new(&budget, Stage::Open),
            Arriving::new(&budget, Stage::Open),
        );
        assert!(!is_free(&mut first, 8, 250).await);
        assert!(!is_free(&mut second, 9, 10).await);
        held.pop();
        assert!(!is_free(&mut second, 9, 10).await);
        assert!(is_free(&mut first, 8, 250).await);
        held.pop();
        assert!(is_free(&mut second, 9, 10).await);
        assert_eq!(budget.waiting.load(Ordering::Relaxed), 0);
    }

    #[tokio::test]
    async fn large_first_requests_delay_neither_open_streams_nor_small_requests() {
        let budget = Arc::new(RequestMemory::new(4 << 20, 1 << 20));
        let mut requests = Vec::new();
        for (port, stage, len, expected) in [
            (1, Stage::Starting, 1 << 20, true),
            (2, Stage::Starting, 1 << 20, true),
            (3, Stage::Starting, 1 << 20, false),
            (4, Stage::Open, 1 << 20, true),
            (5, Stage::Starting, 2048, true),
            (5, Stage::Starting, 1, false),
        ] {
            let mut request = Arriving::new(&budget, stage);
            assert_eq!(is_free(&mut request, port, len).await, expected, "{port}");
            requests.push(request);
        }
    }

    #[tokio::test]
    async fn one_connection_has_a_limit_on_requests_that_wait() {
        let budget = Arc::new(RequestMemory::new(1000, 1000));
        let _all = reserved(&budget, 1, 1000).await;
        let mut waiting = Vec::new();
        for _ in 0..MAX_WAITING {
            let mut arriving = Arriving::new(&budget, Stage::Open);
            assert!(!is_free(&mut arriving, 2, 1).await);
            waiting.push(arriving);
        }
        let too_much = Arriving::new(&budget, Stage::Open)
            .reserve(peer(2), 1)
            .await;
        assert_eq!(too_much, Err(RequestError::TooMuchUnread));
        waiting.pop();
        assert!(!is_free(&mut Arriving::new(&budget, Stage::Open), 2, 1).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_request_fails_after_a_minute_or_sooner_if_others_wait() {
        let budget = budget();
        let slow = reserved(&budget, 1, 250).await;
        let second = Duration::from_secs(1);
        advance(3 * second).await;
        assert_eq!(slow.check(0), Ok(()));
        let _others = [
            reserved(&budget, 2, 250).await,
            reserved(&budget, 3, 250).await,
            reserved(&budget, 4, 250).await,
        ];
        let mut waiting = Arriving::new(&budget, Stage::Open);
        assert!(!is_free(&mut waiting, 5, 250).await);
        assert_eq!(
            slow.check(0),
            Err(RequestError::TooSlow { after: 3 * second })
        );
        assert_eq!(slow.check(300_000), Ok(()));
        drop(waiting);
        assert_eq!(slow.check(0), Ok(()));
        advance(57 * second).await;
        let after = Duration::from_mins(1);
        assert_eq!(slow.check(300_000), Err(RequestError::TooSlow { after }));
    }
}
