//! Reads the requests of a stream from the body of its call.
//!
//! tonic's own reader has two disadvantages. It keeps a buffer with the size of the largest message, which is about 60
//! kB for each idle Envoy. It also has no limit for the memory of all incomplete messages together, and no timeout.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http_body::{Body as _, Frame};
use portolan_core::internal::lock;
use portolan_engine::Variant;
use tokio::time::timeout_at;
use tonic::Status;
use tonic::body::Body;

use super::repeated_names::RepeatedNames;
use super::request::{Bounds, Inbound, read};
use crate::limits::large_work::{LargeWork, Size, Stage};
use crate::limits::request_memory::{Arriving, RequestMemory, Reservation};
use crate::{CloseReason, RequestError};

/// Length of the header of a gRPC message.
const GRPC_HEADER: usize = 5;

/// The requests of one stream.
#[derive(Debug)]
pub(crate) struct Requests {
    body: Body,
    variant: Variant,
    bounds: Bounds,
    /// Received bytes that were not read yet: at most one message, and the remainder of its last frame.
    buffer: BytesMut,
    budget: Arc<RequestMemory>,
    peer: Option<SocketAddr>,
    /// The message in the buffer, as long as it is incomplete.
    arriving: Option<Box<Arriving>>,
    stage: Stage,
    repeated: Arc<Mutex<RepeatedNames>>,
}

/// A complete request that is not decoded yet.
#[derive(Debug)]
pub(crate) struct Encoded {
    pub(crate) message: Bytes,
    memory: Option<Reservation>,
    peer: Option<SocketAddr>,
    variant: Variant,
    bounds: Bounds,
    stage: Stage,
    repeated: Arc<Mutex<RepeatedNames>>,
}

impl Encoded {
    pub(crate) async fn decode(self, large_work: &LargeWork) -> Result<Inbound, RequestError> {
        let size = Size::of_bytes(self.message.len());
        large_work
            .run(self.peer, self.stage, size, || self.read())
            .await
    }

    fn read(self) -> Result<Inbound, RequestError> {
        let mut repeated = lock(&self.repeated);
        let inbound = match self.variant {
            Variant::Sotw => repeated.read(self.message, self.bounds),
            variant => read(variant, self.message, self.bounds),
        };
        Ok(inbound?.with_memory(self.memory))
    }
}

impl Requests {
    pub(crate) fn new(
        body: Body,
        variant: Variant,
        bounds: Bounds,
        budget: Arc<RequestMemory>,
        peer: Option<SocketAddr>,
    ) -> Self {
        Self {
            body,
            variant,
            bounds,
            buffer: BytesMut::new(),
            budget,
            peer,
            arriving: None,
            stage: Stage::Starting,
            repeated: Arc::default(),
        }
    }

    /// Returns the next request, or `None` if the client has closed its side. Dropping the future loses no data.
    pub(crate) async fn next(&mut self) -> Result<Option<Encoded>, CloseReason> {
        loop {
            let size = self.buffer.capacity();
            if let Some(message) = self.take_message()? {
                let arriving = self.arriving.take();
                let memory = arriving.and_then(|arriving| arriving.into_reservation());
                if memory.is_some() {
                    // Copy the remaining bytes, because they would keep the memory of the message alive.
                    let rest = BytesMut::from(&self.buffer[..]);
                    self.budget
                        .spare
                        .put(std::mem::replace(&mut self.buffer, rest), size);
                } else if self.buffer.is_empty() {
                    // Frees the memory after the message was processed.
                    self.buffer = BytesMut::new();
                }
                return Ok(Some(Encoded {
                    message,
                    memory,
                    peer: self.peer,
                    variant: self.variant,
                    bounds: self.bounds,
                    stage: std::mem::replace(&mut self.stage, Stage::Open),
                    repeated: Arc::clone(&self.repeated),
                }));
            }
            self.reserve().await?;
            match self.frame().await? {
                // Trailers of a request have no meaning.
                Some(Ok(frame)) => self.buffer.put(frame.into_data().unwrap_or_default()),
                Some(Err(_)) => return Err(CloseReason::Disconnected),
                None if self.buffer.is_empty() => return Ok(None),
                None => return Err(RequestError::Framing("the last message is incomplete").into()),
            }
        }
    }

    /// Reserves memory for a message that is incomplete.
    async fn reserve(&mut self) -> Result<(), RequestError> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let new = || Box::new(Arriving::new(&self.budget, self.stage));
        let arriving = self.arriving.get_or_insert_with(new);
        let Some(&[_, len @ ..]) = self.buffer.first_chunk::<GRPC_HEADER>() else {
            return Ok(());
        };
        let len = u32::from_be_bytes(len) as usize;
        if arriving.reserve(self.peer, len).await? {
            let mut buffer = self.budget.spare.take(GRPC_HEADER + len);
            buffer.extend_from_slice(&self.buffer);
            self.buffer = buffer;
        }
        Ok(())
    }

    /// The next frame. Fails if the message in the buffer arrives too slowly.
    async fn frame(&mut self) -> Result<Option<Result<Frame<Bytes>, Status>>, RequestError> {
        let body = &mut self.body;
        let mut frame = poll_fn(|cx| Pin::new(&mut *body).poll_frame(cx));
        // A shared reference would have to be `Sync` to be held while this waits.
        let Some(arriving) = &mut self.arriving else {
            return Ok(frame.await);
        };
        loop {
            arriving.check(self.buffer.len())?;
            if let Ok(frame) = timeout_at(arriving.next_check(), &mut frame).await {
                return Ok(frame);
            }
        }
    }

    fn take_message(&mut self) -> Result<Option<Bytes>, RequestError> {
        let Some((&[flag, ref len @ ..], rest)) = self.buffer.split_first_chunk::<GRPC_HEADER>()
        else {
            return Ok(None);
        };
        match flag {
            0 => {}
            1 => {
                return Err(RequestError::Framing(
                    "a message is compressed, but the call is not",
                ));
            }
            _ => {
                return Err(RequestError::Framing(
                    "a message starts with an unknown flag",
                ));
            }
        }
        let len = u32::from_be_bytes(*len) as usize;
        if len > self.bounds.size {
            let max = self.bounds.size;
            return Err(RequestError::TooLarge { len, max });
        }
        if rest.len() < len {
            return Ok(None);
        }
        self.buffer.advance(GRPC_HEADER);
        Ok(Some(self.buffer.split_to(len).freeze()))
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::task::{Context, Poll, Waker};

    use http_body::Frame;
    use http_body_util::StreamBody;
    use portolan_engine::internal::Request;
    use tokio_stream::StreamExt as _;

    use super::*;

    const BOUNDS: Bounds = Bounds {
        size: 16,
        names: 10,
    };

    /// A call whose body consists of these frames.
    fn requests(pieces: &[&'static [u8]]) -> Requests {
        let frames = pieces.iter().map(|piece| Bytes::from_static(piece));
        let frames: Vec<_> = frames
            .map(|piece| Ok::<_, Infallible>(Frame::data(piece)))
            .collect();
        of_body(Body::new(StreamBody::new(tokio_stream::iter(frames))))
    }

    fn of_body(body: Body) -> Requests {
        let budget = RequestMemory::new(BOUNDS.size, BOUNDS.size);
        Requests::new(body, Variant::Sotw, BOUNDS, Arc::new(budget), None)
    }

    fn next(requests: &mut Requests) -> Result<Option<String>, CloseReason> {
        let next = std::pin::pin!(requests.next());
        let Poll::Ready(next) = next.poll(&mut Context::from_waker(Waker::noop())) else {
            panic!("pending");
        };
        let type_url = |encoded: Encoded| match encoded.read().unwrap().request {
            Request::Sotw(request) => request.type_url,
            other => panic!("{other:?}"),
        };
        next.map(|inbound| inbound.map(type_url))
    }

    #[tokio::test]
    async fn messages_can_be_split_into_any_frames() {
        let all = b"\0\0\0\0\x03\x22\x01a\0\0\0\0\0\0\0\0\0\x03\x22\x01b";
        for cut in 0..all.len() {
            let mut requests = requests(&[&all[..cut], &all[cut..]]);
            for expected in ["a", "", "b"] {
                assert_eq!(next(&mut requests), Ok(Some(expected.into())), "{cut}");
            }
            assert_eq!(next(&mut requests), Ok(None));
            assert_eq!(requests.buffer.capacity(), 0);
        }
    }

    #[test]
    fn a_message_above_the_limit_is_an_error_before_it_arrives() {
        let error = next(&mut requests(&[b"\0\0\0\0\x11"])).unwrap_err();
        let expected = RequestError::TooLarge { len: 17, max: 16 };
        assert_eq!(error, expected.into());
    }

    #[tokio::test]
    async fn an_error_describes_the_invalid_framing() {
        let error = |piece| match next(&mut requests(&[piece])) {
            Err(CloseReason::Unreadable(error)) => error.to_string(),
            other => panic!("{other:?}"),
        };
        assert_eq!(
            error(b"\x01\0\0\0\0"),
            "the gRPC framing is invalid: a message is compressed, but the call is not"
        );
        assert!(error(b"\x02\0\0\0\0").ends_with("an unknown flag"));
        assert!(error(b"\0\0\0\0\x03\x22").ends_with("the last message is incomplete"));
        assert!(error(b"\0").ends_with("the last message is incomplete"));
    }

    #[tokio::test(start_paused = true)]
    async fn an_incomplete_request_ends_after_a_minute() {
        for begin in [&b"\0"[..], b"\0\0\0\0\x03\x22"] {
            let begin = Ok::<_, Infallible>(Frame::data(Bytes::from_static(begin)));
            let frames = tokio_stream::iter([begin]).chain(tokio_stream::pending());
            let mut requests = of_body(Body::new(StreamBody::new(frames)));
            let after = std::time::Duration::from_mins(1);
            let error = requests.next().await.unwrap_err();
            assert_eq!(error, RequestError::TooSlow { after }.into());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_arrives_byte_by_byte_does_not_keep_its_memory_from_others() {
        let pieces = std::iter::once(&b"\0\0\0\0\x10"[..]).chain(std::iter::repeat(&b"x"[..]));
        let frames = tokio_stream::iter(pieces.map(Bytes::from_static)).then(|piece| async move {
            tokio::time::sleep(std::time::Duration::from_millis(500)).await;
            Ok::<_, Infallible>(Frame::data(piece))
        });
        let mut slow = of_body(Body::new(StreamBody::new(frames)));
        let mut other = Arriving::new(&slow.budget, Stage::Open);
        tokio::spawn(async move {
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            other.reserve(None, 1).await
        });
        let after = std::time::Duration::from_millis(2_500);
        assert_eq!(
            slow.next().await.unwrap_err(),
            RequestError::TooSlow { after }.into()
        );
    }

    #[tokio::test]
    async fn a_request_holds_its_memory_until_it_was_handled() {
        let mut requests = requests(&[b"\0\0\0\0\x03\x22", b"\x01a\0"]);
        let budget = Arc::clone(&requests.budget);
        let next = std::pin::pin!(requests.next());
        let Poll::Ready(Ok(request)) = next.poll(&mut Context::from_waker(Waker::noop())) else {
            panic!("a request");
        };
        assert_eq!(budget.unused(), BOUNDS.size - 3);
        drop(request);
        assert_eq!(budget.unused(), BOUNDS.size);
    }
}
