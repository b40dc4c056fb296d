//! Runs the long work of HTTP routes away from the threads that serve streams.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A share of Tokio's pool for blocking work. Clones have the same share.
#[derive(Clone, Debug)]
pub struct Blocking(Arc<Semaphore>);

/// The right to run one function.
#[derive(Debug)]
pub struct BlockingPlace(OwnedSemaphorePermit);

impl Blocking {
    /// A share in which this many functions run at the same time. The others wait in order.
    #[must_use]
    pub fn new(places: usize) -> Self {
        Self(Arc::new(Semaphore::new(places)))
    }

    /// Runs a function that can take long.
    pub async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        self.place().await.run(work).await
    }

    /// Waits for a place, so that the limit also covers the memory for the input of the function.
    pub async fn place(&self) -> BlockingPlace {
        let permit = Arc::clone(&self.0).acquire_owned().await;
        BlockingPlace(permit.expect("the semaphore is never closed"))
    }
}

impl BlockingPlace {
    /// Runs the function. It keeps its place even if the client has left.
    pub async fn run<T: Send + 'static>(self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let Self(permit) = self;
        let running = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        running.await.expect("the work of a route does not panic")
    }
}
