//! Reads a burst of HTTP/2 frames in batches.
//!
//! h2 reads all available frames at once, and each one can start or wake a task. Other connections would then wait behind
//! the tasks of up to 10,000 streams.

use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::handshakes::PREFACE;

/// The length of the head of a frame. It starts with three bytes for the length of the payload.
const HEAD: usize = 9;

/// The number of bytes that a read can take beyond the current frame. Longer frames do not count for a batch.
const READ_AHEAD: usize = 1024;

/// The number of short frames after which a connection pauses, unless it had to wait for data in between.
const BATCH: usize = 32;
const PAUSE: Duration = Duration::from_millis(1);

/// The position in the frames of a connection. If tonic decrypts the bytes, the lengths are random, and almost never short.
#[derive(Debug)]
pub(crate) struct Bursts {
    head: Vec<u8>,
    payload_left: usize,
    frames: usize,
    pause: Option<Pin<Box<Sleep>>>,
}

impl Bursts {
    pub(crate) fn new() -> Self {
        Self {
            head: Vec::with_capacity(HEAD),
            payload_left: PREFACE,
            frames: 0,
            pause: None,
        }
    }

    pub(crate) fn poll_read(
        &mut self,
        connection: impl AsyncRead + Unpin,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.frames >= BATCH {
            let pause = self.pause.get_or_insert_with(|| Box::pin(sleep(PAUSE)));
            ready!(pause.as_mut().poll(cx));
            (self.frames, self.pause) = (0, None);
        }
        let before = out.filled().len();
        let limit = self.payload_left + READ_AHEAD;
        let read = pin!(connection.take(limit as u64)).poll_read(cx, out);
        match read {
            Poll::Ready(_) => self.count(&out.filled()[before..]),
            Poll::Pending => self.frames = 0,
        }
        read
    }

    fn count(&mut self, mut bytes: &[u8]) {
        while let Some([next, rest @ ..]) = bytes.get(self.payload_left..) {
            (bytes, self.payload_left) = (rest, 0);
            self.head.push(*next);
            if let Some(&[a, b, c, ..]) = self.head.first_chunk::<HEAD>() {
                self.payload_left = u32::from_be_bytes([0, a, b, c]) as usize;
                self.frames += usize::from(self.payload_left < READ_AHEAD);
                self.head.clear();
            }
        }
        self.payload_left -= bytes.len();
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::time::Instant;

    use super::*;

    const LONG: u16 = 16 * 1024;

    /// Reads frames with these lengths in pieces of at most `piece` bytes, and returns the time.
    async fn read(lens: &[u16], piece: usize) -> Duration {
        let mut sent = vec![b'P'; PREFACE];
        for &len in lens {
            sent.extend(&u32::from(len).to_be_bytes()[1..]);
            sent.extend((3..HEAD + usize::from(len)).map(|at| (at % 251) as u8));
        }
        let (mut bursts, mut rest, start) = (Bursts::new(), &sent[..], Instant::now());
        let (mut received, mut buffer) = (Vec::<u8>::new(), vec![0; piece]);
        loop {
            let mut out = ReadBuf::new(&mut buffer);
            let read = poll_fn(|cx| bursts.poll_read(Pin::new(&mut rest), cx, &mut out));
            read.await.unwrap();
            if out.filled().is_empty() {
                assert!(received == sent);
                return start.elapsed();
            }
            received.extend(out.filled());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_pauses_after_each_batch_of_short_frames() {
        // The pieces split the heads of the frames.
        assert_eq!(read(&[100; 1000], 97).await, PAUSE * (1000 / BATCH as u32));
        assert_eq!(read(&[2000; 1000], 97).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn short_frames_behind_a_long_one_are_read_in_batches() {
        let lens = [&[LONG][..], &[100; 400]].concat();
        assert!(read(&lens, 64 * 1024).await >= PAUSE * (400 / (2 * BATCH) as u32));
    }
}
