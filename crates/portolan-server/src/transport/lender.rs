//! Lets a connection keep the bytes of a response without a copy.
//!
//! h2 passes a frame as a slice that is only valid during the write. The slice points into a part of the response, so the
//! connection finds this part by its address and takes a reference of its own.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use bytes::Bytes;
use dashmap::DashMap;
use portolan_core::internal::lock;

/// A shorter response fits into one frame.
const MIN_RESPONSE: usize = 16 * 1024;

/// The lenders of a server's connections, by the address of the peer.
pub(crate) type Lenders = Arc<DashMap<SocketAddr, Lender>>;

/// The newest large response of a connection, until the transport drops it. The frames of an older response or of another stream
/// are not found, and are written directly: a miss costs time, but never changes the bytes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lender(Arc<Mutex<Response>>);

#[derive(Debug, Default)]
struct Response {
    parts: Weak<Vec<Bytes>>,
    /// The part of the last slice. Frames are written in order.
    at: usize,
}

impl Lender {
    /// Offers the parts of a response with `len` bytes for as long as the result exists.
    pub(crate) fn offer(&self, parts: &[Bytes], len: usize) -> Option<Arc<Vec<Bytes>>> {
        if len < MIN_RESPONSE {
            return None;
        }
        let offered = Arc::new(parts.to_vec());
        let parts = Arc::downgrade(&offered);
        *self.response() = Response { parts, at: 0 };
        Some(offered)
    }

    /// The same bytes as `slice`, if it points into the offered response.
    pub(super) fn lend(&self, slice: &[u8]) -> Option<Bytes> {
        // The parts are immutable, and alive while they are compared. So an address within a part means the same bytes, and not
        // memory that was freed and used again.
        let mut response = self.response();
        let parts = response.parts.upgrade()?;
        let inner = slice.as_ptr_range();
        let mut rest = parts[response.at..].iter().map(|part| part.as_ptr_range());
        response.at += rest.position(|part| part.start <= inner.start && inner.end <= part.end)?;
        Some(parts[response.at].slice_ref(slice))
    }

    fn response(&self) -> MutexGuard<'_, Response> {
        lock(&self.0)
    }
}
