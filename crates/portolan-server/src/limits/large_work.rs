use std::net::SocketAddr;
use std::thread::available_parallelism;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

use crate::limits::peer_semaphore::PeerSemaphore;

/// The sizes above which work belongs to the next class. Work up to the first one takes a few milliseconds at most.
const CLASSES: [Size; 4] = [Size(2_000), Size(8_000), Size(32_000), Size(128_000)];

/// Up to so many subscribed names do not make the work of an open stream large. The stream has read and sorted them already, and
/// usually sends only a few of them. Changing the thread would cost more than such a response.
const MAX_SMALL_SUBSCRIPTION: usize = 8_000;

/// Runs work that can take long, so that it delays no other task.
///
/// Work waits only for work of a similar size and the same stage. So a proxy with 3,000 clusters waits neither for a client
/// with 200,000 names nor for a storm of reconnects. Within a class, addresses and connections are served round-robin.
#[derive(Debug)]
pub(crate) struct LargeWork {
    /// One permit per core, for each stage and class.
    permits: [[PeerSemaphore; CLASSES.len()]; 2],
}

/// An estimate of work, as a number of names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Size(pub(crate) usize);

/// Separates new streams from those that are served already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Starting,
    Open,
}

impl LargeWork {
    /// Runs large work while another thread takes over the tasks of this one. A runtime with a single thread has no other, so
    /// there they wait.
    pub(crate) async fn run<T>(
        &self,
        peer: Option<SocketAddr>,
        stage: Stage,
        size: Size,
        work: impl FnOnce() -> T,
    ) -> T {
        let Some(permits) = self.permits(stage, size) else {
            return work();
        };
        let _permit = permits.acquire(peer).await;
        match Handle::current().runtime_flavor() {
            RuntimeFlavor::CurrentThread => work(),
            _ => block_in_place(work),
        }
    }

    fn permits(&self, stage: Stage, size: Size) -> Option<&PeerSemaphore> {
        let class = CLASSES.iter().rposition(|class| size > *class)?;
        Some(&self.permits[stage as usize][class])
    }
}

impl Default for LargeWork {
    fn default() -> Self {
        let cores = available_parallelism().map_or(1, usize::from);
        Self {
            permits: std::array::from_fn(|_| CLASSES.map(|_| PeerSemaphore::new(cores))),
        }
    }
}

impl Size {
    /// The work that the subscribed names of a stream can cause without a large request.
    pub(crate) fn of_subscription(names: usize, stage: Stage) -> Self {
        if stage == Stage::Open && names <= MAX_SMALL_SUBSCRIPTION {
            return Self::default();
        }
        Self(names)
    }

    /// The work for a message of this length, which can have few names and still many fields.
    pub(crate) fn of_bytes(len: usize) -> Self {
        Self(len / 128)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn an_open_stream_with_a_few_thousand_names_stays_on_its_thread() {
        let large_work = LargeWork::default();
        let is_large = |stage, names| {
            let size = Size::of_subscription(names, stage);
            large_work.permits(stage, size).is_some()
        };
        assert!(!is_large(Stage::Open, 8_000));
        assert!(is_large(Stage::Open, 8_001));
        assert!(is_large(Stage::Starting, 2_001));
    }

    #[tokio::test]
    async fn work_waits_only_for_work_of_its_size_and_stage() {
        let mut large_work = LargeWork::default();
        large_work.permits[Stage::Starting as usize][CLASSES.len() - 1] = PeerSemaphore::new(0);
        let waits = |stage, names| {
            let work = pin!(large_work.run(None, stage, Size(names), || ()));
            work.poll(&mut Context::from_waker(Waker::noop()))
                .is_pending()
        };
        assert!(waits(Stage::Starting, 150_000));
        assert!(!waits(Stage::Starting, 3_000));
        assert!(!waits(Stage::Open, 200_000));
    }
}
