//! A part of a restored archive that is decoded at its first use. It is unrelated to resources that clients request on demand.

use std::fmt;
use std::ops::Deref;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

/// A snapshot or a set. Dereferencing decodes it, which reads no file and cannot fail.
///
/// Code that visits a whole history for each model or stream must use [`if_decoded`](Self::if_decoded), or stop at its first match.
/// It can rely on one invariant: a `Stored` value has no secret, lacks no resource, and fits the id of its configuration.
/// The decoder ensures that: it decodes an archive at once if its log has an inline resource or a pending name.
#[derive(Clone)]
pub(crate) enum OnDemand<T> {
    Decoded(T),
    Stored(StoredValueId, Arc<LazyLock<T, Decode<T>>>),
}

pub(crate) type Decode<T> = Box<dyn FnOnce() -> T + Send>;

/// Identifies a stored value and its clones within this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct StoredValueId(u64);

impl<T> OnDemand<T> {
    pub(crate) fn stored(decode: impl FnOnce() -> T + Send + 'static) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let key = StoredValueId(NEXT.fetch_add(1, Ordering::Relaxed));
        let decode: Decode<T> = Box::new(decode);
        Self::Stored(key, Arc::new(LazyLock::new(decode)))
    }

    /// The value, unless nothing has used it since the restart.
    pub(crate) fn if_decoded(&self) -> Option<&T> {
        match self {
            Self::Decoded(value) => Some(value),
            Self::Stored(_, value) => LazyLock::get(value),
        }
    }

    pub(crate) fn stored_key(&self) -> Option<StoredValueId> {
        match self {
            Self::Decoded(_) => None,
            Self::Stored(key, _) => Some(*key),
        }
    }
}

impl<T> From<T> for OnDemand<T> {
    fn from(value: T) -> Self {
        Self::Decoded(value)
    }
}

impl<T> Deref for OnDemand<T> {
    type Target = T;

    fn deref(&self) -> &T {
        match self {
            Self::Decoded(value) => value,
            Self::Stored(_, value) => LazyLock::force(value),
        }
    }
}

impl<T: fmt::Debug> fmt::Debug for OnDemand<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.if_decoded() {
            Some(value) => value.fmt(f),
            None => f.write_str("<not decoded>"),
        }
    }
}
