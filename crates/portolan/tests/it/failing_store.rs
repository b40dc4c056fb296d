//! A store for decisions that a test can take down.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use portolan::steering::{DecisionStore, MemoryStore, StoreError, StoreFuture};

#[derive(Clone, Debug, Default)]
pub(crate) struct FailingStore {
    store: MemoryStore,
    pub(crate) fails: Arc<AtomicBool>,
}

impl FailingStore {
    fn call<'a, T: 'a>(&self, call: impl FnOnce() -> StoreFuture<'a, T>) -> StoreFuture<'a, T> {
        match self.fails.load(Ordering::Relaxed) {
            true => Box::pin(async { Err(StoreError::new("no leader")) }),
            false => call(),
        }
    }
}

impl DecisionStore for FailingStore {
    fn get<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Option<(u64, Vec<u8>)>> {
        self.call(|| self.store.get(key))
    }

    fn list<'a>(&'a self, prefix: &'a str) -> StoreFuture<'a, (u64, Vec<(String, u64)>)> {
        self.call(|| self.store.list(prefix))
    }

    fn swap<'a>(
        &'a self,
        key: &'a str,
        expected: u64,
        value: Option<Vec<u8>>,
    ) -> StoreFuture<'a, bool> {
        self.call(|| self.store.swap(key, expected, value))
    }

    fn changed(&self, after: u64) -> StoreFuture<'_, ()> {
        self.call(|| self.store.changed(after))
    }
}
