use std::sync::Arc;

use tokio::sync::Semaphore;

/// The number of requests that are answered at the same time. Each can read all resources of a group, or all nodes.
const MAX_RUNNING: usize = 4;

/// A share of Tokio's pool for blocking work. Clones have the same share.
#[derive(Clone, Debug)]
pub(crate) struct Blocking(Arc<Semaphore>);

impl Blocking {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(MAX_RUNNING)))
    }

    /// Runs a function that can take long. It keeps its place even if the client has left.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let place = Arc::clone(&self.0).acquire_owned().await;
        let place = place.expect("the semaphore is never closed");
        let reading = tokio::task::spawn_blocking(move || {
            let _place = place;
            read()
        });
        reading.await.expect("reading does not panic")
    }
}
