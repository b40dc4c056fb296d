//! A source, a store and a gate that fail on command.

use std::convert::Infallible;
use std::time::Duration;

use portolan::core::well_known::CLUSTER;
use portolan::steering::{DecisionStore, MemoryStore, StoreError, StoreFuture};
use portolan::translator::{BoxError, Feed, Gate, GateError, ModelSource, Proposal};
use tokio::sync::watch;
use tokio::time::sleep;

/// A source without content, in the state that the command `source` sets.
pub(crate) struct Source(pub(crate) watch::Receiver<String>);

impl ModelSource for Source {
    type Model = ();

    async fn watch(&mut self, feed: &mut Feed<()>) -> Result<Infallible, BoxError> {
        loop {
            let state = self.0.borrow().clone();
            match state.as_str() {
                "away" => return Err("connection refused".into()),
                "invalid" => feed.update(|| Err("line 7: the port is missing")).await,
                "silent" => {}
                _ => feed.update(|| Ok::<(), Infallible>(())).await,
            }
            sleep(Duration::from_millis(500)).await;
        }
    }
}

/// A store that fails while the value is `true`.
#[derive(Debug)]
pub(crate) struct Store(pub(crate) MemoryStore, pub(crate) watch::Receiver<bool>);

impl Store {
    fn call<'a, T: 'a>(&self, call: impl FnOnce() -> StoreFuture<'a, T>) -> StoreFuture<'a, T> {
        match *self.1.borrow() {
            true => Box::pin(async { Err(StoreError::new("the cluster has no leader")) }),
            false => call(),
        }
    }
}

impl DecisionStore for Store {
    fn get<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Option<(u64, Vec<u8>)>> {
        self.call(|| self.0.get(key))
    }

    fn list<'a>(&'a self, prefix: &'a str) -> StoreFuture<'a, (u64, Vec<(String, u64)>)> {
        self.call(|| self.0.list(prefix))
    }

    fn swap<'a>(
        &'a self,
        key: &'a str,
        expected: u64,
        value: Option<Vec<u8>>,
    ) -> StoreFuture<'a, bool> {
        self.call(|| self.0.swap(key, expected, value))
    }

    fn changed(&self, after: u64) -> StoreFuture<'_, ()> {
        self.call(|| self.0.changed(after))
    }
}

/// Denies the cluster `forbidden`.
#[derive(Debug)]
pub(crate) struct ByName;

impl Gate<String> for ByName {
    fn check(&self, proposal: &Proposal<'_, String>) -> Result<(), GateError> {
        match proposal.next().lookup(&CLUSTER, "forbidden").present() {
            Some(_) => Err(GateError::new("the name <b>forbidden</b> is reserved")),
            None => Ok(()),
        }
    }
}
