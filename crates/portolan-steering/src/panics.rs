//! Logs the panics of the user's asynchronous hooks, and turns them into errors.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Mutex;
use std::task::Poll;

use portolan_core::internal::{LogLimit, catch_panic, lock};
use tokio::time::Instant;

use crate::{DecisionStore, StoreError, StoreFuture};

/// The panics of one hook.
#[derive(Debug)]
pub(crate) struct Panics {
    hook: &'static str,
    start: Instant,
    limit: Mutex<LogLimit>,
}

impl Panics {
    pub(crate) fn new(hook: &'static str) -> Self {
        Self {
            hook,
            start: Instant::now(),
            limit: Mutex::default(),
        }
    }

    /// Calls the hook and awaits its future. Returns an error if either panics.
    pub(crate) async fn contain<F: Future>(
        &self,
        call: impl FnOnce() -> F,
    ) -> Result<F::Output, String> {
        let mut future = pin!(async { call().await });
        poll_fn(|cx| match catch_panic(|| future.as_mut().poll(cx)) {
            Ok(poll) => poll.map(Ok),
            Err(panic) => {
                self.log(&panic);
                Poll::Ready(Err(format!("panicked: {panic}")))
            }
        })
        .await
    }

    fn log(&self, panic: &str) {
        let line = lock(&self.limit).next_line_for(panic, self.start.elapsed());
        if let Some(suppressed) = line {
            tracing::error!(
                panic = LogLimit::cut(panic),
                suppressed,
                "{} panicked",
                self.hook
            );
        }
    }
}

/// The user's store. An uncaught panic would end the task that steers a group, whereas an error is retried.
#[derive(Debug)]
pub(crate) struct ContainedStore {
    store: Box<dyn DecisionStore>,
    panics: Panics,
}

impl ContainedStore {
    pub(crate) fn new(store: impl DecisionStore) -> Self {
        Self {
            store: Box::new(store),
            panics: Panics::new("the decision store"),
        }
    }

    fn contain<'a, T: 'a>(
        &'a self,
        call: impl FnOnce() -> StoreFuture<'a, T> + Send + 'a,
    ) -> StoreFuture<'a, T> {
        Box::pin(async move { self.panics.contain(call).await.map_err(StoreError::new)? })
    }
}

impl DecisionStore for ContainedStore {
    fn get<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Option<(u64, Vec<u8>)>> {
        self.contain(move || self.store.get(key))
    }

    fn list<'a>(&'a self, prefix: &'a str) -> StoreFuture<'a, (u64, Vec<(String, u64)>)> {
        self.contain(move || self.store.list(prefix))
    }

    fn swap<'a>(
        &'a self,
        key: &'a str,
        expected: u64,
        value: Option<Vec<u8>>,
    ) -> StoreFuture<'a, bool> {
        self.contain(move || self.store.swap(key, expected, value))
    }

    fn changed(&self, after: u64) -> StoreFuture<'_, ()> {
        self.contain(move || self.store.changed(after))
    }
}
