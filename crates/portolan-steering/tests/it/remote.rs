//! A decision store behind a network.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use portolan_steering::{DecisionStore, MemoryStore, StoreError, StoreFuture};
use tokio::time::sleep;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Link {
    #[default]
    Works,
    Fails,
    Hangs,
    /// Each operation takes 4 s.
    IsSlow,
    /// Only writes fail.
    IsFull,
}

/// Clones share the content and the link.
#[derive(Clone, Debug, Default)]
pub(crate) struct Remote {
    store: Arc<Mutex<MemoryStore>>,
    link: Arc<Mutex<Link>>,
}

impl Remote {
    pub(crate) fn with_own_link(&self) -> Self {
        Self {
            store: Arc::clone(&self.store),
            link: Arc::default(),
        }
    }

    pub(crate) fn link(&self) -> Link {
        *self.link.lock().unwrap()
    }

    pub(crate) fn set(&self, link: Link) {
        *self.link.lock().unwrap() = link;
    }

    /// Replaces the store by an empty one, whose revisions start again.
    pub(crate) fn wipe(&self) {
        *self.store.lock().unwrap() = MemoryStore::default();
    }

    /// The store without the network.
    pub(crate) fn direct(&self) -> MemoryStore {
        self.store.lock().unwrap().clone()
    }

    async fn reach(&self) -> Result<MemoryStore, StoreError> {
        sleep(Duration::from_millis(10)).await;
        match self.link() {
            Link::Fails => Err(StoreError::new("the link is down")),
            Link::Hangs => pending().await,
            Link::IsSlow => {
                sleep(Duration::from_secs(4)).await;
                Ok(self.direct())
            }
            Link::Works | Link::IsFull => Ok(self.direct()),
        }
    }
}

impl DecisionStore for Remote {
    fn get<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Option<(u64, Vec<u8>)>> {
        Box::pin(async { self.reach().await?.get(key).await })
    }

    fn list<'a>(&'a self, prefix: &'a str) -> StoreFuture<'a, (u64, Vec<(String, u64)>)> {
        Box::pin(async { self.reach().await?.list(prefix).await })
    }

    fn swap<'a>(
        &'a self,
        key: &'a str,
        expected: u64,
        value: Option<Vec<u8>>,
    ) -> StoreFuture<'a, bool> {
        Box::pin(async move {
            let store = self.reach().await?;
            if self.link() == Link::IsFull {
                return Err(StoreError::new("the store is full"));
            }
            store.swap(key, expected, value).await
        })
    }

    fn changed(&self, after: u64) -> StoreFuture<'_, ()> {
        Box::pin(async move { self.reach().await?.changed(after).await })
    }
}
