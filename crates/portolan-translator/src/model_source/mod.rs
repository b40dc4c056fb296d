//! Follows the place where the model is stored. In this module, "source" is short for model source.

mod feed;
mod follower;
mod polled;
mod read_requests;
mod read_sources;
mod status;
#[cfg(test)]
mod tests;

use std::convert::Infallible;

pub use self::feed::Feed;
pub use self::follower::Follower;
pub(crate) use self::follower::ShownFollower;
pub use self::polled::Polled;
pub use self::read_sources::ReadError;
pub use self::status::{PartlyInvalid, SourceState, SourceStatus};
use crate::BoxError;

/// The source of truth for a model, such as a directory, a database or an API server.
///
/// A source implements one attempt to read the model and its changes. [`Publisher::follow`](crate::Publisher::follow)
/// repeats failed attempts, keeps the last valid model, and reports the lag. `portolan::directory` and the crates
/// `portolan-etcd` and `portolan-kubernetes` contain sources. To call a function at an interval, use [`Polled`].
///
/// ```no_run
/// use std::convert::Infallible;
/// use std::net::SocketAddr;
/// use std::time::Duration;
///
/// use portolan_translator::{BoxError, Feed, Follower, ModelSource, Publisher};
/// use tokio::time::{sleep, timeout};
///
/// # async fn query_addresses() -> std::io::Result<Vec<String>> { Ok(Vec::new()) }
/// struct Database;
///
/// impl ModelSource for Database {
///     type Model = Vec<SocketAddr>;
///
///     async fn watch(&mut self, feed: &mut Feed<Self::Model>) -> Result<Infallible, BoxError> {
///         let mut last = None;
///         loop {
///             let rows = timeout(Duration::from_secs(5), query_addresses()).await??;
///             if last.as_ref() == Some(&rows) {
///                 feed.confirm();
///             } else {
///                 last = Some(rows.clone());
///                 feed.update(move || rows.iter().map(|row| row.parse()).collect()).await;
///             }
///             sleep(Duration::from_secs(1)).await;
///         }
///     }
/// }
///
/// /// Keep the result for as long as you serve. Dropping it stops the updates.
/// async fn start(publisher: &Publisher<Vec<SocketAddr>, String>) -> Follower {
///     let follower = publisher.follow("database", Database);
///     follower.loaded().await;
///     println!("{}", follower.status());
///     follower
/// }
/// ```
pub trait ModelSource: Send + 'static {
    /// The model.
    type Model: Send + 'static;

    /// Reads the complete model, and passes it and each later version to [`Feed::update`]. Calls [`Feed::confirm`] every
    /// few seconds while the source is reachable and unchanged.
    ///
    /// Never pass a partial model, because clients would delete the missing resources. Each request needs a timeout.
    ///
    /// # Errors
    /// Returns the reason why the source is unavailable. The next call follows after 100 ms. This delay doubles up to 2 s
    /// until a call lasts for 10 s.
    fn watch(
        &mut self,
        feed: &mut Feed<Self::Model>,
    ) -> impl Future<Output = Result<Infallible, BoxError>> + Send;
}
