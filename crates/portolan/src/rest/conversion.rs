//! Converts large messages from and to JSON away from the threads that serve streams.

use std::num::NonZero;
use std::thread::available_parallelism;

use portolan_server::internal::Blocking;

/// The size of a request's JSON up to which it is read at once. The first requests of most Envoys are smaller.
const SMALL_REQUEST: usize = 256 * 1024;

/// The encoded size of a response up to which it is written at once.
const SMALL_RESPONSE: usize = 16 * 1024;

/// A queue for one direction, so that clients without admission cannot delay responses. Clones share the queue.
#[derive(Clone, Debug)]
pub(crate) struct Conversion {
    /// A smaller message takes a few milliseconds, and must not wait behind the large ones.
    max_small: usize,
    large: Blocking,
}

impl Conversion {
    pub(crate) fn of_requests() -> Self {
        Self::new(SMALL_REQUEST)
    }

    pub(crate) fn of_responses() -> Self {
        Self::new(SMALL_RESPONSE)
    }

    fn new(max_small: usize) -> Self {
        let cores = available_parallelism().map_or(1, NonZero::get);
        Self {
            max_small,
            large: Blocking::new(cores),
        }
    }

    /// Converts a message of `len` bytes.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        len: usize,
        convert: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        if len <= self.max_small {
            convert()
        } else {
            self.large.run(convert).await
        }
    }
}
