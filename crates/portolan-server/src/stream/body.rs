//! The response body of a stream.
//!
//! A response is only built when the transport requests it. A queued response would be outdated by the time a slow
//! client reads it, could contain an unsubscribed type, and would use memory for an unlimited time. The two halves
//! therefore contain the frames of at most one response:
//!
//! ```text
//!  transport                                    stream's task
//!  ResponseBody::poll_frame ── nothing queued ──▶ Flag::Writable
//!        ▲                                            │ computes one response from the newest data
//!        └────────── frames ◀──────────────── ResponseSender::send
//! ```
//!
//! The transport requests the next frame before the client can receive it, so one response can be ready early. The session
//! splits large responses where it can, and delays a further change of a type until the previous one was read or a time limit ends.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body, Frame};
use portolan_core::internal::lock;

use crate::meter::Meter;
use crate::signal::{Flag, Signal};
use crate::transport::Lender;
use crate::wire::Framed;

/// Creates the two ends of a response: the task of the stream writes to the first, and the transport reads from the
/// second.
pub(super) fn response(
    signal: &Arc<Signal>,
    meter: &Arc<Meter>,
    lender: Option<Lender>,
) -> (ResponseSender, ResponseBody) {
    let shared = Arc::new(BodyState {
        queue: Mutex::default(),
        signal: Arc::clone(signal),
        meter: Arc::clone(meter),
        lender,
    });
    let sender = ResponseSender(Arc::clone(&shared));
    (sender, ResponseBody(shared))
}

#[derive(Debug)]
struct BodyState {
    queue: Mutex<Queue>,
    signal: Arc<Signal>,
    meter: Arc<Meter>,
    lender: Option<Lender>,
}

#[derive(Debug, Default)]
struct Queue {
    frames: VecDeque<Bytes>,
    end: End,
    reader: Option<Waker>,
}

#[derive(Debug, Default)]
enum End {
    #[default]
    Open,
    Trailers(HeaderMap),
    Abandoned,
    Finished,
}

/// The response is incomplete. This error makes the transport reset the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the client stopped reading")]
pub(super) struct Abandoned;

impl BodyState {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        lock(&self.queue)
    }
}

/// The end for the task of the stream.
#[derive(Debug)]
pub(super) struct ResponseSender(Arc<BodyState>);

impl ResponseSender {
    /// Whether the transport has taken all frames and requests more.
    pub(super) fn is_writable(&self) -> bool {
        self.0.signal.is_up(Flag::Writable)
    }

    /// Passes a response to the transport.
    pub(super) fn send(&self, message: Framed) {
        let Framed { mut frames, len } = message;
        let lender = self.0.lender.as_ref();
        let offered = lender.and_then(|lender| lender.offer(&frames, len));
        let Some(last) = frames.pop() else {
            return;
        };
        frames.push(self.0.meter.mark(last, len, offered));
        self.change(|queue| {
            self.0.signal.take(Flag::Writable);
            queue.frames.extend(frames);
        });
    }

    /// Ends the response after all queued frames.
    pub(super) fn finish(&self, trailers: HeaderMap) {
        self.change(|queue| queue.end = End::Trailers(trailers));
    }

    /// Ends the response immediately and drops all queued frames.
    pub(super) fn abandon(&self) {
        let mut queue = self.0.queue();
        let unsent = std::mem::take(&mut queue.frames);
        if !matches!(queue.end, End::Finished) {
            queue.end = End::Abandoned;
        }
        let reader = queue.reader.take();
        drop(queue);
        drop(unsent);
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    fn change(&self, change: impl FnOnce(&mut Queue)) {
        let mut queue = self.0.queue();
        if matches!(queue.end, End::Open) {
            change(&mut queue);
        }
        let reader = queue.reader.take();
        drop(queue);
        if let Some(reader) = reader {
            reader.wake();
        }
    }
}

/// The end for the transport.
#[derive(Debug)]
pub(super) struct ResponseBody(Arc<BodyState>);

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Abandoned;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Abandoned>>> {
        let mut queue = self.0.queue();
        if let Some(frame) = queue.frames.pop_front() {
            self.0.meter.note_progress();
            return Poll::Ready(Some(Ok(Frame::data(frame))));
        }
        match std::mem::replace(&mut queue.end, End::Finished) {
            End::Open => {
                queue.end = End::Open;
                queue.reader = Some(cx.waker().clone());
                // Set under the lock. Otherwise, the flag could be set after the response that it requests.
                self.0.signal.raise(Flag::Writable);
                Poll::Pending
            }
            End::Trailers(trailers) => {
                self.0.signal.raise(Flag::Finished);
                Poll::Ready(Some(Ok(Frame::trailers(trailers))))
            }
            End::Abandoned => Poll::Ready(Some(Err(Abandoned))),
            End::Finished => Poll::Ready(None),
        }
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        let mut queue = self.0.queue();
        queue.end = End::Finished;
        let unsent = std::mem::take(&mut queue.frames);
        drop(queue);
        drop(unsent);
        self.0.signal.raise(Flag::Disconnected);
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::task::Waker;

    use super::*;

    struct Fixture {
        signal: Arc<Signal>,
        meter: Arc<Meter>,
        sender: ResponseSender,
        body: Option<ResponseBody>,
    }

    impl Fixture {
        fn new() -> Self {
            let (signal, meter) = (Arc::default(), Arc::default());
            let (sender, body) = response(&signal, &meter, None);
            Self {
                signal,
                meter,
                sender,
                body: Some(body),
            }
        }

        fn poll(&mut self) -> Poll<Option<Frame<Bytes>>> {
            let body = Pin::new(self.body.as_mut().unwrap());
            let mut cx = Context::from_waker(Waker::noop());
            body.poll_frame(&mut cx)
                .map(|frame| frame.map(Result::unwrap))
        }

        fn data(&mut self) -> Bytes {
            match self.poll() {
                Poll::Ready(Some(frame)) => frame.into_data().unwrap(),
                other => panic!("{other:?}"),
            }
        }

        fn send(&self, frames: &[Bytes]) {
            self.sender.send(Framed {
                frames: frames.to_vec(),
                len: frames.iter().map(Bytes::len).sum(),
            });
        }
    }

    #[test]
    fn the_transport_requests_a_response_only_if_nothing_is_queued() {
        let mut f = Fixture::new();
        assert!(!f.sender.is_writable());
        assert!(f.poll().is_pending());
        assert!(f.sender.is_writable());
        f.send(&[Bytes::from_static(b"a"), Bytes::from_static(b"b")]);
        assert!(!f.sender.is_writable());
        assert_eq!(f.data(), "a");
        assert!(!f.sender.is_writable());
        assert_eq!(f.data(), "b");
        assert!(f.poll().is_pending());
        assert!(f.sender.is_writable());
    }

    #[test]
    fn shared_bytes_are_not_copied() {
        let mut f = Fixture::new();
        let chunks = [Bytes::from(vec![1; 20_000]), Bytes::from(vec![2; 20_000])];
        f.send(&chunks);
        for chunk in &chunks {
            let data = f.data();
            assert_eq!(data.as_ptr(), chunk.as_ptr());
            assert_eq!(data.len(), chunk.len());
        }
    }

    #[test]
    fn a_response_is_in_flight_until_its_last_frame_is_dropped() {
        let mut f = Fixture::new();
        f.send(&[Bytes::from_static(b"ab"), Bytes::from_static(b"c")]);
        assert_eq!(f.meter.in_flight(), 3);
        drop(f.data());
        assert_eq!(f.meter.in_flight(), 3);
        let last = f.data();
        assert_eq!(f.meter.in_flight(), 3);
        drop(last);
        assert_eq!(f.meter.in_flight(), 0);
    }

    #[test]
    fn the_status_follows_all_frames_and_is_sent_once() {
        let mut f = Fixture::new();
        f.send(&[Bytes::from_static(b"a")]);
        f.sender.finish(HeaderMap::new());
        f.sender.finish(HeaderMap::new());
        assert_eq!(f.data(), "a");
        assert!(!f.signal.is_up(Flag::Finished));
        let Poll::Ready(Some(frame)) = f.poll() else {
            panic!("no status");
        };
        assert!(frame.is_trailers());
        assert!(f.signal.is_up(Flag::Finished));
        assert_matches!(f.poll(), Poll::Ready(None));
    }

    #[test]
    fn an_abandoned_response_is_dropped_and_incomplete() {
        let mut f = Fixture::new();
        f.send(&[Bytes::from_static(b"a"), Bytes::from_static(b"b")]);
        assert_eq!(f.data(), "a");
        f.sender.finish(HeaderMap::new());
        f.sender.abandon();
        assert_eq!(f.meter.in_flight(), 0);
        let body = Pin::new(f.body.as_mut().unwrap());
        let next = body.poll_frame(&mut Context::from_waker(Waker::noop()));
        assert_matches!(next, Poll::Ready(Some(Err(Abandoned))));
        assert_matches!(f.poll(), Poll::Ready(None));
    }

    #[test]
    fn a_dropped_body_frees_its_frames() {
        let mut f = Fixture::new();
        f.send(&[Bytes::from_static(b"a")]);
        f.body = None;
        assert!(f.signal.is_up(Flag::Disconnected));
        assert_eq!(f.meter.in_flight(), 0);
        f.send(&[Bytes::from_static(b"b")]);
        assert_eq!(f.meter.in_flight(), 0);
    }
}
