//! Reuses the buffers of chunks that are encoded for a single stream.
//!
//! Such a buffer only exists until the response is written. The last used one is still in the processor's cache, whereas the
//! allocator would give its memory to small values and map new pages for the next response.

use std::cell::RefCell;

/// The limits for the unused buffers of a thread: their number, and the size of each in bytes.
const MAX_BUFFERS: usize = 16;
const MAX_SIZE: usize = 128 * 1024;

thread_local! {
    /// Oldest first. A buffer of another thread would be in the cache of another core.
    static UNUSED: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

/// A buffer that is stored for reuse when it is dropped.
pub(super) struct Scratch(pub(super) Vec<u8>);

impl Scratch {
    /// An empty buffer for at least `len` bytes, and at most twice as many.
    pub(super) fn new(len: usize) -> Self {
        let fits = |buffer: &Vec<u8>| (len..=2 * len).contains(&buffer.capacity());
        let reused = with_unused(|unused| Some(unused.remove(unused.iter().rposition(fits)?)));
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
        with_unused(|unused| {
            unused.push(std::mem::take(&mut self.0));
            (unused.len() > MAX_BUFFERS).then(|| unused.remove(0))
        });
    }
}

/// Returns the buffer that `take` removes. A thread that is ending has none.
fn with_unused(take: impl FnOnce(&mut Vec<Vec<u8>>) -> Option<Vec<u8>>) -> Option<Vec<u8>> {
    UNUSED
        .try_with(|unused| take(&mut unused.borrow_mut()))
        .ok()?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_reused_for_a_similar_length() {
        Scratch::new(1_000).0.push(1);
        let buffers = [499, 1_001, 500, 500].map(Scratch::new);
        assert!(buffers.iter().all(|buffer| buffer.0.is_empty()));
        assert_eq!(
            buffers.map(|buffer| buffer.0.capacity()),
            [499, 1_001, 1_000, 500]
        );
    }

    #[test]
    fn unused_buffers_are_limited() {
        let lens = [MAX_SIZE, MAX_SIZE + 1].repeat(2 * MAX_BUFFERS);
        drop(Vec::from_iter(lens.into_iter().map(Scratch::new)));
        let unused = UNUSED.take();
        assert!(unused.iter().map(Vec::capacity).eq([MAX_SIZE; MAX_BUFFERS]));
    }
}
