//! Detects a client that has stopped reading. Its response would keep its resources in memory without a limit.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

/// Counts the bytes of a stream that were `handed` to the transport and `written` by it. If they differ and `progress` stands still for
/// `Config::stall_after`, the driver resets the stream.
#[derive(Debug)]
pub(crate) struct Meter {
    handed: AtomicU64,
    written: AtomicU64,
    epoch: Instant,
    /// Time of the last progress, in milliseconds since the epoch.
    progress: AtomicU64,
}

impl Default for Meter {
    fn default() -> Self {
        Self {
            handed: AtomicU64::new(0),
            written: AtomicU64::new(0),
            epoch: Instant::now(),
            progress: AtomicU64::new(0),
        }
    }
}

impl Meter {
    /// Wraps `last`, the last piece of a response with `len` bytes. When the transport drops it, the response was
    /// written or aborted. The bytes are not copied. `offered` exists until then.
    pub(crate) fn mark(
        self: &Arc<Self>,
        last: Bytes,
        len: usize,
        offered: Option<Arc<Vec<Bytes>>>,
    ) -> Bytes {
        self.note_progress();
        let len = len as u64;
        self.handed.fetch_add(len, Ordering::Relaxed);
        Bytes::from_owner(Mark {
            bytes: last,
            len,
            meter: Arc::clone(self),
            _offered: offered,
        })
    }

    /// Records that the transport has taken or written a piece. It takes the next one after it has written the previous
    /// one.
    pub(crate) fn note_progress(&self) {
        let elapsed = self.epoch.elapsed().as_millis();
        let elapsed = u64::try_from(elapsed).unwrap_or(u64::MAX);
        self.progress.fetch_max(elapsed, Ordering::Relaxed);
    }

    /// The time at which the client counts as stalled, unless the transport makes progress. A client without a response to read
    /// never does.
    pub(crate) fn stalls_at(&self, patience: Duration) -> Option<Instant> {
        let waits = self.in_flight() > 0;
        if waits {
            self.last_progress().checked_add(patience)
        } else {
            None
        }
    }

    pub(crate) fn last_progress(&self) -> Instant {
        self.epoch + Duration::from_millis(self.progress.load(Ordering::Relaxed))
    }

    pub(crate) fn in_flight(&self) -> u64 {
        // The order of these reads ensures that the difference is not negative.
        let written = self.written.load(Ordering::Acquire);
        self.handed.load(Ordering::Relaxed) - written
    }
}

/// The last piece of a response. Its destructor records that the response was written.
struct Mark {
    bytes: Bytes,
    len: u64,
    meter: Arc<Meter>,
    _offered: Option<Arc<Vec<Bytes>>>,
}

impl AsRef<[u8]> for Mark {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Mark {
    fn drop(&mut self) {
        self.meter.note_progress();
        self.meter.written.fetch_add(self.len, Ordering::Release);
    }
}

impl fmt::Debug for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mark")
            .field("len", &self.len)
            .finish_non_exhaustive()
    }
}
