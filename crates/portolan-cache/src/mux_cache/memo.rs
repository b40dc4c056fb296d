use std::collections::{HashMap, VecDeque};
use std::hash::Hash;
use std::sync::{Arc, Mutex, Weak};

use portolan_core::internal::lock;

/// Number of entries below which unused ones are not removed.
const SOME: usize = 32;

/// Shares computed values between streams that need the same one.
///
/// A value remains available while a stream uses it. The memo itself keeps the last few requested values, so that a new
/// stream can use them after all others ended.
#[derive(Debug)]
pub(super) struct Memo<K, V> {
    inner: Mutex<MemoState<K, V>>,
    kept: usize,
}

#[derive(Debug)]
struct MemoState<K, V> {
    known: HashMap<K, Weak<V>>,
    /// The last requested values, newest first.
    recent: VecDeque<Arc<V>>,
    /// Number of entries above which unused ones are removed.
    limit: usize,
}

impl<K: Clone + Eq + Hash, V> Memo<K, V> {
    /// Creates a memo that keeps the last `kept` values.
    pub(super) fn keeping(kept: usize) -> Self {
        let inner = MemoState {
            known: HashMap::new(),
            recent: VecDeque::new(),
            limit: SOME,
        };
        Self {
            inner: Mutex::new(inner),
            kept,
        }
    }

    pub(super) fn get(&self, key: &K) -> Option<Arc<V>> {
        let mut inner = lock(&self.inner);
        let value = inner.known.get(key)?.upgrade()?;
        let forgotten = inner.touch(&value, self.kept);
        drop(inner);
        drop(forgotten);
        Some(value)
    }

    /// Stores `value`, unless there is already a value for the key. Returns the stored value.
    pub(super) fn put(&self, key: &K, value: Arc<V>) -> Arc<V> {
        let mut inner = lock(&self.inner);
        let first = inner.known.get(key).and_then(Weak::upgrade);
        let kept = first.unwrap_or_else(|| Arc::clone(&value));
        inner.known.insert(key.clone(), Arc::downgrade(&kept));
        let forgotten = inner.touch(&kept, self.kept);
        inner.sweep();
        drop(inner);
        drop((forgotten, value));
        kept
    }

    pub(super) fn last(&self) -> Option<Arc<V>> {
        lock(&self.inner).recent.front().cloned()
    }

    /// All values in use. The last requested ones come first.
    pub(super) fn values(&self) -> Vec<Arc<V>> {
        let inner = lock(&self.inner);
        let recent = inner.recent.iter().cloned();
        recent
            .chain(inner.known.values().filter_map(Weak::upgrade))
            .collect()
    }
}

impl<K: Eq + Hash, V> MemoState<K, V> {
    /// Moves a value to the front of the recent ones. Returns the value that was displaced, so that the caller can drop
    /// it without a lock.
    fn touch(&mut self, value: &Arc<V>, kept: usize) -> Option<Arc<V>> {
        match self.recent.iter().position(|held| Arc::ptr_eq(held, value)) {
            Some(0) => None,
            Some(at) => {
                let held = self.recent.remove(at);
                self.recent.push_front(held?);
                None
            }
            None => {
                self.recent.push_front(Arc::clone(value));
                if self.recent.len() > kept {
                    self.recent.pop_back()
                } else {
                    None
                }
            }
        }
    }

    /// Removes entries of unused values. The next sweep only happens after the number of entries has doubled, so its
    /// amortised cost is constant.
    fn sweep(&mut self) {
        if self.known.len() > self.limit {
            self.known.retain(|_, value| value.strong_count() > 0);
            self.limit = SOME.max(2 * self.known.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_available_while_it_is_used() {
        let memo = Memo::keeping(1);
        let one = memo.put(&1, Arc::new("one"));
        let again = memo.put(&1, Arc::new("another"));
        assert!(Arc::ptr_eq(&one, &again));
        let _ = memo.put(&2, Arc::new("two"));
        assert!(memo.get(&1).is_some_and(|held| Arc::ptr_eq(&held, &one)));
        assert!(memo.get(&2).is_none(), "only the last one is kept");
        drop((one, again));
        assert!(memo.get(&1).is_some(), "the last requested value is kept");
        assert_eq!(
            memo.values().len(),
            2,
            "one as a recent value and one by its key"
        );
    }

    #[test]
    fn entries_of_unused_values_are_removed() {
        let memo = Memo::keeping(0);
        for key in 0..10 * SOME {
            let _ = memo.put(&key, Arc::new(key));
        }
        assert!(lock(&memo.inner).known.len() <= SOME + 1);
    }
}
