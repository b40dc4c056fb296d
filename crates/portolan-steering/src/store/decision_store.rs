//! The interface to the store that holds the decisions.

use std::error::Error;
use std::fmt::Debug;
use std::pin::Pin;

/// A key-value store for rollbacks, rollouts and quarantines. Replicas that share a store obey the same decisions.
///
/// The store has a *revision*, which increases with each write and each deletion. The revision of a key is that of its
/// last write, and is never 0. All operations must be linearizable. Values are opaque and have at most 1 MiB.
///
/// The caller sets deadlines, retries after errors, and can drop a future at any time.
pub trait DecisionStore: Debug + Send + Sync + 'static {
    /// Returns the revision and the value of a key, or `None` if the key does not exist.
    fn get<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Option<(u64, Vec<u8>)>>;

    /// Returns the revision of the store, and all keys that start with `prefix` with their revisions.
    fn list<'a>(&'a self, prefix: &'a str) -> StoreFuture<'a, (u64, Vec<(String, u64)>)>;

    /// Writes a key if its revision is `expected`, and returns whether it was. A key that does not exist has revision 0.
    /// The value `None` deletes the key.
    fn swap<'a>(
        &'a self,
        key: &'a str,
        expected: u64,
        value: Option<Vec<u8>>,
    ) -> StoreFuture<'a, bool>;

    /// Waits until a key was written or deleted after this revision of the store. An early return is harmless.
    fn changed(&self, after: u64) -> StoreFuture<'_, ()>;
}

/// The result of an operation of a [`DecisionStore`].
pub type StoreFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, StoreError>> + Send + 'a>>;

/// A store is unreachable, full or damaged. The fault is in the environment.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct StoreError(Box<dyn Error + Send + Sync>);

impl StoreError {
    /// Creates an error from a text or an error value.
    pub fn new(reason: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self(reason.into())
    }
}
