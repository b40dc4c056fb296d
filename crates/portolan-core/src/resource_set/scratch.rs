//! Reuses the buffers of chunks that are encoded for a single stream.
//!
//! Such a buffer only exists until the response is written. The last used one is still in the processor's cache, whereas the
//! allocator would give its memory to small values and map new pages for the next response.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// The limits for the unused buffers of the process: their number, and the size of each in bytes.
const MAX_BUFFERS: usize = 32;
const MAX_SIZE: usize = 128 * 1024;

static UNUSED: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());

/// A buffer that is stored for reuse when it is dropped.
pub(super) struct Scratch(pub(super) Vec<u8>);

impl Scratch {
    /// An empty buffer for at least `len` bytes, and at most twice as many.
    pub(super) fn new(len: usize) -> Self {
        let mut unused = unused();
        let at = unused
            .iter()
            .rposition(|buffer| (len..=2 * len).contains(&buffer.capacity()));
        let reused = at.map(|at| unused.remove(at));
        drop(unused);
        Self(reused.unwrap_or_else(|| Vec::with_capacity(len)))
    }
}

impl AsRef<[u8]> for Scratch {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if self.0.capacity() > MAX_SIZE {
            return;
        }
        self.0.clear();
        let mut unused = unused();
        unused.push(std::mem::take(&mut self.0));
        if unused.len() > MAX_BUFFERS {
            // The oldest one is freed without the lock.
            self.0 = unused.remove(0);
        }
    }
}

fn unused() -> MutexGuard<'static, Vec<Vec<u8>>> {
    UNUSED.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_buffers_are_empty_and_limited() {
        let filled = |len| {
            let mut scratch = Scratch::new(len);
            scratch.0.push(1);
            scratch
        };
        drop(Vec::from_iter(
            [MAX_SIZE, MAX_SIZE + 1]
                .repeat(2 * MAX_BUFFERS)
                .into_iter()
                .map(filled),
        ));
        assert!(Scratch::new(10).0.capacity() <= 20);
        let unused = unused();
        assert!((1..=MAX_BUFFERS).contains(&unused.len()));
        assert!(
            unused
                .iter()
                .all(|buffer| buffer.is_empty() && buffer.capacity() <= MAX_SIZE)
        );
    }
}
