//! A virtual host that route configurations share, with the results of the work on it.
//!
//! In a mesh, 2,000 route configurations have 100 of the same 2,000 virtual hosts each. The checks and the disk store note their
//! results in the shared host, so that they read each host once, and not once for each group.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};

use crate::internal::hosts::is_host;
use crate::interner::Interner;

/// The segments of all route configurations in the process.
static SEGMENTS: LazyLock<Interner<Segment>> = LazyLock::new(Interner::default);

/// A part of an encoded route configuration: a virtual host, or the other fields between two hosts.
#[derive(Debug)]
pub struct Segment {
    /// The box lets the bytes go before the interner's weak pointer does.
    bytes: Box<[u8]>,
    is_host: bool,
    /// The last validator that found no fault in it, or 0.
    valid_for: AtomicU32,
    is_without_secret: AtomicBool,
    stored_id: OnceLock<[u8; 16]>,
}

impl Segment {
    /// The one segment of this process with these bytes.
    #[must_use]
    pub fn shared(bytes: &[u8]) -> Arc<Self> {
        let hash = SEGMENTS.hash(bytes);
        let is_equal = |known: &Self| *known.bytes == *bytes;
        if let Some(known) = SEGMENTS.get(hash, is_equal) {
            return known;
        }
        let new = Arc::new(Self {
            bytes: bytes.into(),
            is_host: is_host(bytes),
            valid_for: AtomicU32::new(0),
            is_without_secret: AtomicBool::new(false),
            stored_id: OnceLock::new(),
        });
        SEGMENTS.share(hash, &new, is_equal)
    }

    /// The encoded fields, with their keys and lengths.
    #[must_use]
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Whether it is one element of `virtual_hosts`.
    #[must_use]
    #[inline]
    pub fn is_host(&self) -> bool {
        self.is_host
    }

    /// Whether [`set_valid_for`](Self::set_valid_for) was last called with this number, which is not 0.
    #[must_use]
    #[inline]
    pub fn is_valid_for(&self, validator: u32) -> bool {
        self.valid_for.load(Ordering::Relaxed) == validator
    }

    /// Records that a validator found no fault.
    pub fn set_valid_for(&self, validator: u32) {
        self.valid_for.store(validator, Ordering::Relaxed);
    }

    /// Returns the result of `search`, which does not run again after it has found no secret.
    pub fn has_secret(&self, search: impl FnOnce(&[u8]) -> bool) -> bool {
        if self.is_without_secret.load(Ordering::Relaxed) {
            return false;
        }
        let has_secret = search(&self.bytes);
        self.is_without_secret.store(!has_secret, Ordering::Relaxed);
        has_secret
    }

    /// The id in a disk store. Only the first call runs `hash`.
    pub fn stored_id(&self, hash: impl FnOnce(&[u8]) -> [u8; 16]) -> [u8; 16] {
        *self.stored_id.get_or_init(|| hash(&self.bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_segments_share_their_results_while_one_is_in_use() {
        let bytes = b"\x12\x07results";
        let first = Segment::shared(bytes);
        first.set_valid_for(7);
        assert!(first.has_secret(|_| true));
        assert!(!first.has_secret(|_| false));
        first.stored_id(|_| [1; 16]);

        let second = Segment::shared(bytes);
        assert!(second.is_valid_for(7) && !second.is_valid_for(8));
        assert!(!second.has_secret(|_| true));
        assert_eq!(second.stored_id(|_| [2; 16]), [1; 16]);
        drop([first, second]);
        assert!(!Segment::shared(bytes).is_valid_for(7));
    }
}
