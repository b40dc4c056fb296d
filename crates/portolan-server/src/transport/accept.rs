//! Accepts connections and handles errors.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, Sleep, sleep, sleep_until};

use crate::limited_line::Limited;
use crate::limits::refusals::Refusals;
use crate::observe::Refusal;

/// The pause after the first error. It doubles with each successive error.
const SHORTEST: Duration = Duration::from_millis(10);
const LONGEST: Duration = Duration::from_secs(1);

/// The acceptor takes four connections per core in this time, and the others wait in the kernel. Otherwise, open streams would
/// wait behind the handshakes of a whole fleet.
const BATCH_TIME: Duration = Duration::from_millis(2);

/// A socket that provides connections.
pub(super) trait Accept {
    type Io;

    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Self::Io>>;
}

impl Accept for TcpListener {
    type Io = TcpStream;

    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<TcpStream>> {
        Self::poll_accept(self, cx).map_ok(|(stream, _)| stream)
    }
}

/// Accepts connections continuously. A connection that fails while it is accepted is skipped. Other errors, such as
/// missing file descriptors, would occur again immediately, so the acceptor pauses after them.
#[derive(Debug)]
pub(super) struct Acceptor<A> {
    accept: A,
    pause: Option<Pin<Box<Sleep>>>,
    next_pause: Duration,
    batch: usize,
    accepted: usize,
    batch_end: Instant,
    log: Limited,
    pub(super) refusals: Arc<Refusals>,
}

impl<A: Accept> Acceptor<A> {
    pub(super) fn new(accept: A) -> Self {
        Self {
            accept,
            pause: None,
            next_pause: SHORTEST,
            batch: 4 * std::thread::available_parallelism().map_or(1, usize::from),
            accepted: 0,
            batch_end: Instant::now(),
            log: Limited::default(),
            refusals: Arc::default(),
        }
    }

    pub(super) fn get_ref(&self) -> &A {
        &self.accept
    }

    pub(super) fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<A::Io> {
        loop {
            if let Some(pause) = &mut self.pause {
                ready!(pause.as_mut().poll(cx));
                self.pause = None;
            }
            match ready!(self.accept.poll_accept(cx)) {
                Ok(io) => {
                    self.next_pause = SHORTEST;
                    self.count();
                    return Poll::Ready(io);
                }
                Err(error) if is_of_one_connection(&error) => {
                    tracing::debug!(%error, "connection closed before it was accepted");
                }
                Err(error) => {
                    self.refusals.record(Refusal::AcceptFailed(&error));
                    let pause = self.next_pause;
                    self.log.write(error.raw_os_error(), |suppressed| {
                        tracing::warn!(%error, ?pause, suppressed, "cannot accept connections");
                    });
                    self.pause = Some(Box::pin(sleep(pause)));
                    self.next_pause = (pause * 2).min(LONGEST);
                }
            }
        }
    }

    fn count(&mut self) {
        if self.accepted == 0 {
            self.batch_end = Instant::now() + BATCH_TIME;
        }
        self.accepted = (self.accepted + 1) % self.batch;
        if self.accepted == 0 {
            self.pause = Some(Box::pin(sleep_until(self.batch_end)));
        }
    }
}

fn is_of_one_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::Interrupted
    )
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::future::poll_fn;

    use super::*;

    /// Returns the results from a list.
    struct List(VecDeque<io::Result<u32>>);

    impl Accept for List {
        type Io = u32;

        fn poll_accept(&mut self, _: &mut Context<'_>) -> Poll<io::Result<u32>> {
            Poll::Ready(self.0.pop_front().expect("accepted too often"))
        }
    }

    fn acceptor(list: impl IntoIterator<Item = io::Result<u32>>) -> Acceptor<List> {
        Acceptor::new(List(list.into_iter().collect()))
    }

    /// `EMFILE`, which has no `ErrorKind`.
    fn no_descriptors() -> io::Result<u32> {
        Err(io::Error::other("too many open files"))
    }

    async fn accept(acceptor: &mut Acceptor<List>) -> (u32, Duration) {
        let begin = Instant::now();
        let io = poll_fn(|cx| acceptor.poll_accept(cx)).await;
        (io, begin.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn many_connections_are_accepted_in_batches() {
        let mut acceptor = acceptor((0..5).map(Ok));
        acceptor.batch = 2;
        for pauses in [0, 0, 1, 0, 1] {
            assert_eq!(accept(&mut acceptor).await.1, BATCH_TIME * pauses);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_fails_does_not_delay_others() {
        let aborted = || Err(io::ErrorKind::ConnectionAborted.into());
        let mut acceptor = acceptor([aborted(), aborted(), Ok(1)]);
        assert_eq!(accept(&mut acceptor).await, (1, Duration::ZERO));
        assert!(acceptor.refusals.recent().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn the_pause_after_successive_errors_doubles_up_to_a_second() {
        let millis = Duration::from_millis;
        let failures = |count| std::iter::repeat_with(no_descriptors).take(count);
        let once = failures(1).chain([Ok(1)]);
        let mut acceptor = acceptor(
            once.chain(failures(2))
                .chain([Ok(2)])
                .chain(failures(9))
                .chain([Ok(3)]),
        );
        assert_eq!(accept(&mut acceptor).await, (1, millis(10)));
        assert_eq!(accept(&mut acceptor).await, (2, millis(10 + 20)));
        let (last, waited) = accept(&mut acceptor).await;
        assert_eq!(last, 3);
        assert_eq!(waited, millis(10 * 127) + 2 * LONGEST);
        let refused = acceptor.refusals.recent().unwrap();
        assert!(refused.reason.ends_with("too many open files"));
    }
}
