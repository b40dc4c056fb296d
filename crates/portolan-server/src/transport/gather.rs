//! Writes many HTTP/2 frames with one system call.
//!
//! h2 writes and flushes each DATA frame of 16 KiB by itself. A connection therefore copies large frames into a buffer, and
//! ignores the flush that directly follows a write. It writes the buffer when that is full, at the next flush or read, and
//! at its shutdown. This breaks the contract of `poll_flush`, so only hyper gets such a connection: hyper polls it again after
//! a wake-up, and shuts it down at its end.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

/// A smaller write is usually a whole response.
const MIN_WRITE: usize = 8 * 1024;

/// The size of a buffer. It fits into the second-level cache of a processor.
const CAPACITY: usize = 192 * 1024;

/// The number of buffers of a server. If slow clients have all of them, other connections write each frame by itself.
const BUFFERS: usize = 64;

/// The free buffers, the most recently used one last. Each is allocated at its first use.
#[derive(Clone)]
struct Pool(Arc<Mutex<Vec<Vec<u8>>>>);

impl Pool {
    fn new(buffers: usize) -> Self {
        Self(Arc::new(Mutex::new(vec![Vec::new(); buffers])))
    }

    fn free(&self) -> MutexGuard<'_, Vec<Vec<u8>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Accepts connections that gather their frames.
pub(super) struct Gathering<I> {
    incoming: I,
    pool: Pool,
}

impl<I> Gathering<I> {
    pub(super) fn new(incoming: I) -> Self {
        let pool = Pool::new(BUFFERS);
        Self { incoming, pool }
    }
}

impl<I: Stream<Item = Result<C, E>> + Unpin, C, E> Stream for Gathering<I> {
    type Item = Result<Gathered<C>, E>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let accepted = Pin::new(&mut self.incoming).poll_next(cx);
        accepted.map_ok(|connection| Gathered::new(connection, &self.pool))
    }
}

pub(super) struct Gathered<C> {
    connection: C,
    pool: Pool,
    buffer: Option<Vec<u8>>,
    /// The length of the part of the buffer that the connection has taken.
    written: usize,
    ignores_flush: bool,
    /// Whether a flush was ignored, and not made up for yet.
    needs_flush: bool,
}

impl<C> Gathered<C> {
    fn new(connection: C, pool: &Pool) -> Self {
        Self {
            connection,
            pool: pool.clone(),
            buffer: None,
            written: 0,
            ignores_flush: false,
            needs_flush: false,
        }
    }

    fn return_buffer(&mut self) {
        if let Some(mut buffer) = self.buffer.take() {
            buffer.clear();
            self.written = 0;
            self.pool.free().push(buffer);
        }
    }
}

impl<C: AsyncWrite + Unpin> Gathered<C> {
    fn write_buffer(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.ignores_flush = false;
        let buffer = self.buffer.as_deref().unwrap_or_default();
        while self.written < buffer.len() {
            match ready!(Pin::new(&mut self.connection).poll_write(cx, &buffer[self.written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                len => self.written += len,
            }
        }
        self.return_buffer();
        Poll::Ready(Ok(()))
    }

    fn flush_now(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.write_buffer(cx))?;
        ready!(Pin::new(&mut self.connection).poll_flush(cx))?;
        self.needs_flush = false;
        Poll::Ready(Ok(()))
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for Gathered<C> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let (this, len) = (self.get_mut(), slices.iter().map(|slice| slice.len()).sum());
        if this
            .buffer
            .as_ref()
            .is_some_and(|buffer| buffer.len() + len > CAPACITY)
        {
            ready!(this.write_buffer(cx))?;
        }
        if this.buffer.is_none() && (MIN_WRITE..CAPACITY).contains(&len) {
            this.buffer = this.pool.free().pop();
        }
        let Some(buffer) = &mut this.buffer else {
            return Pin::new(&mut this.connection).poll_write_vectored(cx, slices);
        };
        buffer.reserve_exact(CAPACITY - buffer.len());
        slices
            .iter()
            .for_each(|slice| buffer.extend_from_slice(slice));
        this.ignores_flush = true;
        Poll::Ready(Ok(len))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !std::mem::take(&mut self.ignores_flush) {
            return self.flush_now(cx);
        }
        self.needs_flush = true;
        // This may have been the last frame.
        cx.waker().wake_by_ref();
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.write_buffer(cx))?;
        Pin::new(&mut self.connection).poll_shutdown(cx)
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> AsyncRead for Gathered<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.needs_flush {
            // A full socket wakes the task later, and must not delay requests.
            let _ = self.flush_now(cx)?;
        }
        Pin::new(&mut self.connection).poll_read(cx, out)
    }
}

impl<C: Connected> Connected for Gathered<C> {
    type ConnectInfo = C::ConnectInfo;

    fn connect_info(&self) -> C::ConnectInfo {
        self.connection.connect_info()
    }
}

impl<C> Drop for Gathered<C> {
    fn drop(&mut self) {
        self.return_buffer();
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter, duplex};

    use super::*;

    const FRAME: usize = 16 * 1024;

    async fn write_frames(connection: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) {
        for frame in bytes.chunks(FRAME) {
            connection.write_all(frame).await.unwrap();
            connection.flush().await.unwrap();
        }
    }

    #[tokio::test]
    async fn large_frames_wait_for_a_full_buffer_a_second_flush_or_the_shutdown() {
        let mut gathered = Gathered::new(Vec::new(), &Pool::new(1));
        write_frames(&mut gathered, &[0]).await;
        write_frames(&mut gathered, &vec![0; CAPACITY + FRAME]).await;
        assert_eq!(gathered.connection.len(), 1 + CAPACITY);
        gathered.flush().await.unwrap();
        write_frames(&mut gathered, &[0; FRAME]).await;
        assert_eq!(gathered.connection.len(), 1 + CAPACITY + FRAME);
        gathered.shutdown().await.unwrap();
        assert_eq!(gathered.connection.len(), 1 + CAPACITY + 2 * FRAME);
    }

    #[tokio::test]
    async fn a_connection_without_a_free_buffer_writes_directly() {
        let pool = Pool::new(1);
        let [mut first, mut second] = [(); 2].map(|()| Gathered::new(Vec::new(), &pool));
        write_frames(&mut first, &[0; FRAME]).await;
        write_frames(&mut second, &[0; FRAME]).await;
        assert_eq!(
            (first.connection.len(), second.connection.len()),
            (0, FRAME)
        );
        drop(first);
        assert_eq!(*pool.free(), [[0_u8; 0]]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_client_receives_all_bytes_while_the_server_only_reads() {
        let sent: Vec<_> = (0..3 * CAPACITY - 5).map(|at| (at % 251) as u8).collect();
        let (server, mut client) = duplex(1000);
        // Like TLS, this layer needs a flush.
        let mut gathered = Gathered::new(BufWriter::new(server), &Pool::new(1));
        let bytes = sent.clone();
        tokio::spawn(async move {
            write_frames(&mut gathered, &bytes).await;
            gathered.read_u8().await
        });
        let mut received = vec![0; sent.len()];
        let read = tokio::time::timeout(
            std::time::Duration::from_secs(1),
            client.read_exact(&mut received),
        );
        read.await.unwrap().unwrap();
        assert!(received == sent);
    }
}
