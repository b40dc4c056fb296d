//! Writes many HTTP/2 frames with one system call.
//!
//! h2 writes and flushes each DATA frame of 16 KiB by itself. A connection therefore queues the frames of a large response, and
//! ignores the flush that directly follows a write. It writes the queue when that is full, at the next flush or read, and
//! at its shutdown. This breaks the contract of `poll_flush`, so only hyper gets such a connection. The module assumes three things
//! that hyper and h2 do not promise, and the tests in `with_hyper` check each:
//!
//! 1. A frame's payload is a slice of the response, not a copy. Otherwise nothing is gathered.
//! 2. After a wake-up, hyper reads or flushes again. Otherwise the end of a response stays in the queue.
//! 3. hyper shuts a connection down at its end. Otherwise the last frames are lost.

#[cfg(test)]
mod with_hyper;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::OnceLock;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_core::Stream;
use http::Extensions;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};
use tonic::transport::server::Connected;

use super::first_bytes::{FirstBytes, SETTINGS};
use super::{Connection, Lender, Lenders};
use crate::limits::frame_bursts::Bursts;
use crate::peer::connection_of;

/// The longest slice that is copied into the queue. h2 has its own buffer for the heads of frames and for short frames.
const MAX_COPY: usize = 1024;

/// The length of a full queue. A frame has two slices.
const MAX_SLICES: usize = 64;

/// How long the first frames of a connection wait for a large response. The SETTINGS, their ACK and the headers of the response
/// would each need a write of their own.
const CORK: Duration = Duration::from_millis(2);

/// Accepts connections that read [`Bursts`] in batches. With lenders, they also gather their frames.
pub(super) struct Gathering<I, C> {
    incoming: I,
    lenders: Option<Lenders>,
    /// Returns the lowest layer of a connection.
    socket_of: fn(&mut C) -> &mut Connection,
}

impl<I: Stream<Item = Result<C, Infallible>>, C> Gathering<I, C> {
    pub(super) fn new(
        incoming: I,
        lenders: Option<Lenders>,
        socket_of: fn(&mut C) -> &mut Connection,
    ) -> Self {
        Self {
            incoming,
            lenders,
            socket_of,
        }
    }
}

impl<I: Stream<Item = Result<C, Infallible>> + Unpin, C> Stream for Gathering<I, C> {
    type Item = Result<Gathered<C>, Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let accepted = Pin::new(&mut self.incoming).poll_next(cx);
        accepted.map_ok(|connection| {
            let mut gathered = Gathered::new(connection, self.lenders.clone());
            // The socket sees only encrypted bytes, and none of the queued frames of a connection that fails.
            let socket = (self.socket_of)(&mut gathered.connection);
            gathered.first_bytes = socket.first_bytes.hand_over();
            gathered
        })
    }
}

pub(super) struct Gathered<C> {
    connection: C,
    first_bytes: FirstBytes,
    bursts: Bursts,
    lender: Lender,
    /// `None` if each write goes directly to the connection.
    lenders: Option<Lenders>,
    /// The key of this connection in `lenders`.
    peer: OnceLock<SocketAddr>,
    /// Bytes that h2 counts as written. They must reach the connection before all later ones, so each direct write first empties
    /// the queue.
    queue: VecDeque<Bytes>,
    /// Whether the last write was queued, and no flush has followed.
    ignores_flush: bool,
    /// Whether a flush was ignored, and not made up for yet.
    needs_flush: bool,
    /// Whether the connection gathers frames, and has not written any yet.
    is_new: bool,
    /// The end of [`CORK`], until the first bytes are written.
    cork: Option<Pin<Box<Sleep>>>,
}

impl<C> Gathered<C> {
    fn new(connection: C, lenders: Option<Lenders>) -> Self {
        Self {
            is_new: lenders.is_some(),
            cork: None,
            connection,
            first_bytes: FirstBytes::default(),
            bursts: Bursts::new(),
            lender: Lender::default(),
            lenders,
            peer: OnceLock::new(),
            queue: VecDeque::new(),
            ignores_flush: false,
            needs_flush: false,
        }
    }

    /// Whether the queue still waits for the first response. If so, the task is woken at the end of the wait.
    fn is_corked(&mut self, cx: &mut Context<'_>) -> bool {
        self.cork
            .as_mut()
            .is_some_and(|cork| cork.as_mut().poll(cx).is_pending())
    }

    /// Queues the slices of a write, or none of them. After [`CORK`], a short write does not start a queue, since it is usually
    /// a whole response.
    fn enqueue(&mut self, slices: &[IoSlice<'_>]) -> bool {
        if self.lenders.is_none() {
            return false;
        }
        let before = self.queue.len();
        if slices.iter().any(|slice| slice.len() > MAX_COPY) {
            self.cork = None;
        } else if before == 0 && self.cork.is_none() {
            return false;
        }
        for slice in slices.iter().filter(|slice| !slice.is_empty()) {
            let bytes = match slice.len() {
                ..=MAX_COPY => Some(Bytes::copy_from_slice(slice)),
                _ => self.lender.lend(slice),
            };
            let Some(bytes) = bytes else {
                self.queue.truncate(before);
                return false;
            };
            self.queue.push_back(bytes);
        }
        true
    }
}

impl<C: AsyncWrite + Unpin> Gathered<C> {
    fn write_queue(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        (self.ignores_flush, self.cork) = (false, None);
        while !self.queue.is_empty() {
            let slices: Vec<_> = self.queue.iter().map(|bytes| IoSlice::new(bytes)).collect();
            let mut len = ready!(Pin::new(&mut self.connection).poll_write_vectored(cx, &slices))?;
            if len == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.queue.retain_mut(|bytes| {
                let written = len.min(bytes.len());
                bytes.advance(written);
                len -= written;
                !bytes.is_empty()
            });
        }
        // An idle connection needs no memory for it.
        self.queue = VecDeque::new();
        Poll::Ready(Ok(()))
    }

    fn flush_now(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.write_queue(cx))?;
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
        let this = self.get_mut();
        this.first_bytes.note_write(slices);
        // If tonic encrypts the bytes, they start with a TLS record. An alert would be lost in the queue.
        if std::mem::take(&mut this.is_new)
            && let Some([0, 0, _, SETTINGS, ..]) = slices.first().map(|slice| &**slice)
        {
            this.cork = Some(Box::pin(sleep(CORK)));
        }
        // A full queue must be written before it takes more. This is how h2 notices a client that reads slowly.
        if this.queue.len() >= MAX_SLICES {
            ready!(this.write_queue(cx))?;
        }
        if !this.enqueue(slices) {
            ready!(this.write_queue(cx))?;
            return Pin::new(&mut this.connection).poll_write_vectored(cx, slices);
        }
        this.ignores_flush = true;
        Poll::Ready(Ok(slices.iter().map(|slice| slice.len()).sum()))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.is_corked(cx) {
            self.needs_flush = true;
            return Poll::Ready(Ok(()));
        }
        if !std::mem::take(&mut self.ignores_flush) {
            return self.flush_now(cx);
        }
        self.needs_flush = true;
        // This may have been the last frame. Without a wake-up, it would stay in the queue until the next event.
        cx.waker().wake_by_ref();
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.write_queue(cx))?;
        Pin::new(&mut self.connection).poll_shutdown(cx)
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> AsyncRead for Gathered<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.needs_flush && !self.is_corked(cx) {
            // A full socket wakes the task later, and must not delay requests.
            let _ = self.flush_now(cx)?;
        }
        let this = self.get_mut();
        let before = out.filled().len();
        ready!(this.bursts.poll_read(&mut this.connection, cx, out))?;
        this.first_bytes.note_read(&out.filled()[before..]);
        Poll::Ready(Ok(()))
    }
}

impl<C: Connected> Connected for Gathered<C> {
    type ConnectInfo = C::ConnectInfo;

    /// Registers the lender. tonic calls this before the first call of the connection, and a stream finds the lender by the address
    /// in the same information.
    fn connect_info(&self) -> C::ConnectInfo {
        let info = self.connection.connect_info();
        let mut extensions = Extensions::new();
        extensions.insert(info.clone());
        if let Some(lenders) = &self.lenders
            && let Some(peer) = connection_of(&extensions)
        {
            let peer = *self.peer.get_or_init(|| peer);
            lenders.insert(peer, self.lender.clone());
        }
        info
    }
}

impl<C> Drop for Gathered<C> {
    fn drop(&mut self) {
        if let Some((lenders, peer)) = self.lenders.as_ref().zip(self.peer.get()) {
            lenders.remove(peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter, duplex};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::time::{Instant, timeout};

    use super::*;

    const FRAME: usize = 16 * 1024;
    const CAPACITY: usize = MAX_SLICES * FRAME;

    async fn write_frames(connection: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) {
        for frame in bytes.chunks(FRAME) {
            connection.write_all(frame).await.unwrap();
            connection.flush().await.unwrap();
        }
    }

    /// A connection, and an offered response of one part.
    fn offering<C>(connection: C, len: usize) -> (Gathered<C>, Arc<Vec<Bytes>>) {
        let gathered = Gathered::new(connection, Some(Lenders::default()));
        let part = (0..len).map(|at| (at % 251) as u8).collect();
        let offered = gathered.lender.offer(&[part], len).unwrap();
        (gathered, offered)
    }

    #[tokio::test]
    async fn large_frames_wait_for_a_full_queue_a_second_flush_or_the_shutdown() {
        let (mut gathered, parts) = offering(Vec::new(), CAPACITY + FRAME);
        write_frames(&mut gathered, &[0]).await;
        write_frames(&mut gathered, &parts[0]).await;
        assert_eq!(gathered.connection.len(), 1 + CAPACITY);
        assert_eq!(gathered.queue[0].as_ptr(), parts[0][CAPACITY..].as_ptr());
        gathered.flush().await.unwrap();
        write_frames(&mut gathered, &parts[0][..FRAME]).await;
        assert_eq!(gathered.connection.len(), 1 + CAPACITY + FRAME);
        gathered.shutdown().await.unwrap();
        assert_eq!(gathered.connection.len(), 1 + CAPACITY + 2 * FRAME);
    }

    const FIRST: [u8; 9] = [0, 0, 0, SETTINGS, 0, 0, 0, 0, 0];

    #[tokio::test(start_paused = true)]
    async fn the_first_frames_are_written_with_a_large_response() {
        let (mut gathered, parts) = offering(Vec::new(), FRAME);
        write_frames(&mut gathered, &FIRST).await;
        gathered.flush().await.unwrap();
        assert!(gathered.connection.is_empty());
        write_frames(&mut gathered, &parts[0]).await;
        gathered.flush().await.unwrap();
        assert!(gathered.connection == [&FIRST, &parts[0][..]].concat());
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_client_receives_the_settings_after_the_cork_and_a_tls_alert_at_once() {
        for (bytes, delay) in [
            (&FIRST[..], CORK),
            (&[21, 3, 3, 0, 2, 2, 40], Duration::ZERO),
        ] {
            let ((server, mut client), start) = (duplex(1000), Instant::now());
            tokio::spawn(async move {
                let mut gathered = Gathered::new(server, Some(Lenders::default()));
                write_frames(&mut gathered, bytes).await;
                gathered.read_u8().await
            });
            timeout(2 * CORK, client.read_u8()).await.unwrap().unwrap();
            assert_eq!(start.elapsed(), delay);
        }
    }

    #[tokio::test]
    async fn a_stream_finds_the_lender_by_its_peer_until_the_connection_ends() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let peer = listener.local_addr().unwrap();
        let lenders = Lenders::default();
        let mut gathered = Gathered::new(
            TcpStream::connect(peer).await.unwrap(),
            Some(Arc::clone(&lenders)),
        );
        gathered.connect_info();
        let parts = [1, 2].map(|byte| Bytes::from(vec![byte; FRAME]));
        let _offered = lenders.get(&peer).unwrap().offer(&parts, 2 * FRAME);
        for part in &parts {
            write_frames(&mut gathered, part).await;
        }
        assert!(gathered.queue == parts);
        drop(gathered);
        assert!(lenders.is_empty());
    }

    #[tokio::test]
    async fn a_frame_of_another_response_is_written_directly_behind_the_queue() {
        let (mut gathered, parts) = offering(Vec::new(), FRAME);
        write_frames(&mut gathered, &parts[0]).await;
        let frame = [IoSlice::new(b"head"), IoSlice::new(&[7; FRAME])];
        assert_eq!(gathered.write_vectored(&frame).await.unwrap(), 4 + FRAME);
        assert!(gathered.connection == [&parts[0][..], &frame[0], &frame[1]].concat());
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_client_receives_all_bytes_while_the_server_only_reads() {
        let (server, mut client) = duplex(1000);
        // Like TLS, this layer needs a flush.
        let (mut gathered, parts) = offering(BufWriter::new(server), 2 * CAPACITY - 5);
        let (sent, bytes) = (&parts[0][..], parts[0].clone());
        tokio::spawn(async move {
            write_frames(&mut gathered, &bytes).await;
            gathered.read_u8().await
        });
        let mut received = vec![0; sent.len()];
        let read = timeout(Duration::from_secs(1), client.read_exact(&mut received));
        read.await.unwrap().unwrap();
        assert!(received == sent);
    }
}
