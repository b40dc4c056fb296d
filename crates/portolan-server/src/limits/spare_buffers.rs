//! Reuses the buffers of large requests.
//!
//! After a change of endpoints, all SotW clients send a large ACK at once. The allocator of glibc would return these buffers to
//! the kernel after each change, and their page faults would cost more than reading the requests.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::{Mutex, MutexGuard};

use bytes::BytesMut;
use portolan_core::internal::lock;

/// The sizes of reused buffers, which are multiples of a page.
const SIZES: RangeInclusive<usize> = 32 * 1024..=1024 * 1024;
const PAGE: usize = 4096;

/// The limit for all spare buffers together, in bytes.
const MAX_BYTES: usize = 8 * 1024 * 1024;

/// The spare buffers of a server with their sizes, oldest first.
#[derive(Debug, Default)]
pub(crate) struct SpareBuffers(Mutex<VecDeque<(usize, BytesMut)>>);

impl SpareBuffers {
    /// An empty buffer for `len` bytes. It exceeds them by less than a page.
    pub(crate) fn take(&self, len: usize) -> BytesMut {
        if !SIZES.contains(&len) {
            return BytesMut::with_capacity(len);
        }
        let size = len.next_multiple_of(PAGE);
        let mut all = self.all();
        let at = all
            .iter_mut()
            .rposition(|(buffer_size, buffer)| *buffer_size == size && buffer.try_reclaim(size));
        let spare = at.and_then(|at| all.remove(at));
        drop(all);
        spare.map_or_else(|| BytesMut::with_capacity(size), |(_, buffer)| buffer)
    }

    /// Stores the remainder of a buffer with `size` bytes. It is reused after all other parts were dropped.
    pub(crate) fn put(&self, mut remainder: BytesMut, size: usize) {
        if !SIZES.contains(&size) {
            return;
        }
        remainder.clear();
        let mut all = self.all();
        all.push_back((size, remainder));
        while all.iter().map(|(size, _)| size).sum::<usize>() > MAX_BYTES {
            all.pop_front();
        }
    }

    fn all(&self) -> MutexGuard<'_, VecDeque<(usize, BytesMut)>> {
        lock(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEN: usize = 100_000;

    #[test]
    fn a_buffer_is_reused_for_a_similar_length_after_its_request_was_dropped() {
        let spare = SpareBuffers::default();
        let mut buffer = spare.take(LEN);
        let (address, size) = (buffer.as_ptr(), buffer.capacity());
        buffer.resize(LEN + 1, 7);
        let request = buffer.split_to(LEN).freeze();
        spare.put(buffer, size);
        assert_ne!(spare.take(LEN).as_ptr(), address);
        drop(request);
        assert_ne!(spare.take(LEN / 2).as_ptr(), address);
        let reused = spare.take(LEN + 1);
        assert_eq!((reused.as_ptr(), reused.len()), (address, 0));
        assert!(spare.all().is_empty());
    }

    #[test]
    fn spare_buffers_have_a_limit() {
        let (spare, size) = (SpareBuffers::default(), *SIZES.end());
        for size in [size, 2 * size].repeat(20) {
            spare.put(BytesMut::with_capacity(size), size);
        }
        assert_eq!(spare.all().len(), MAX_BYTES / size);
    }
}
