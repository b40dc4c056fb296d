use std::collections::BTreeMap;
use std::fmt;
use std::future::ready;

use tokio::sync::watch;

use super::decision_store::{DecisionStore, StoreError, StoreFuture};

/// Holds decisions until the process ends. Clones share the content.
#[derive(Clone, Default)]
pub struct MemoryStore(watch::Sender<MemoryContent>);

#[derive(Default)]
struct MemoryContent {
    revision: u64,
    values: BTreeMap<String, (u64, Vec<u8>)>,
}

impl DecisionStore for MemoryStore {
    fn get<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Option<(u64, Vec<u8>)>> {
        Box::pin(ready(Ok(self.0.borrow().values.get(key).cloned())))
    }

    fn list<'a>(&'a self, prefix: &'a str) -> StoreFuture<'a, (u64, Vec<(String, u64)>)> {
        let content = self.0.borrow();
        let values = content
            .values
            .range(prefix.to_owned()..)
            .take_while(|(key, _)| key.starts_with(prefix));
        let keys = values.map(|(key, (revision, _))| (key.clone(), *revision));
        Box::pin(ready(Ok((content.revision, keys.collect()))))
    }

    fn swap<'a>(
        &'a self,
        key: &'a str,
        expected: u64,
        value: Option<Vec<u8>>,
    ) -> StoreFuture<'a, bool> {
        let is_written = self
            .0
            .send_if_modified(|MemoryContent { revision, values }| {
                if values.get(key).map_or(0, |(revision, _)| *revision) != expected {
                    return false;
                }
                *revision += 1;
                match value {
                    Some(value) => values.insert(key.to_owned(), (*revision, value)),
                    None => values.remove(key),
                };
                true
            });
        Box::pin(ready(Ok(is_written)))
    }

    fn changed(&self, after: u64) -> StoreFuture<'_, ()> {
        let mut content = self.0.subscribe();
        Box::pin(async move {
            let changed = content.wait_for(|content| content.revision > after).await;
            changed.map(drop).map_err(StoreError::new)
        })
    }
}

/// The values can contain secrets.
impl fmt::Debug for MemoryStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryStore").finish_non_exhaustive()
    }
}
