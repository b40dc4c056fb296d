//! Lets all groups read a resource or a virtual host once.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};
use std::sync::{Arc, Mutex, Weak};

use portolan_core::internal::{FastHasher, lock};

/// A full cache starts again, which costs one further reading of each virtual host that is still in use.
const MAX_REMEMBERED: usize = 200_000;

/// Summaries by the digest of their bytes. The cache keeps none of them alive. All groups with one `Checks` share it, so a summary
/// may depend only on the `content` passed to `get` and on these checks, and never on another resource.
#[derive(Debug, Default)]
pub(crate) struct Cache<T> {
    /// `None` for an empty summary, which most clusters and virtual hosts have.
    known: Mutex<HashMap<u64, Option<Weak<T>>, FastHasher>>,
    hasher: FastHasher,
}

impl<T> Cache<T> {
    pub(super) fn get(
        &self,
        content: impl Hash,
        summarize: impl FnOnce() -> Option<T>,
    ) -> Option<Arc<T>> {
        let digest = self.hasher.hash_one(content);
        if let Some(known) = lock(&self.known).get(&digest) {
            let in_use = known.as_ref()?.upgrade();
            if in_use.is_some() {
                return in_use;
            }
        }
        let summary = summarize().map(Arc::new);
        let mut known = lock(&self.known);
        if known.len() >= MAX_REMEMBERED {
            known.clear();
        }
        known.insert(digest, summary.as_ref().map(Arc::downgrade));
        summary
    }
}
