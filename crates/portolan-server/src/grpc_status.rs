//! The gRPC status for each reason why a stream is closed or not opened.

use http::HeaderMap;
use portolan_core::{StreamError, StreamErrorKind};
use portolan_engine::ProtocolError;
use tonic::{Code, Status};

use crate::text::cut;
use crate::{CloseReason, RequestError};

/// The maximum size of a status message. It can quote the client, and clients limit the size of headers.
const MAX_TEXT: usize = 1024;

/// Converts a gRPC status to a [`StreamError`], so that an [`Admission`](crate::Admission) check or a node hash can use the
/// authentication of your other services. The client receives the message.
///
/// | code of the status | code that the client receives |
/// |---|---|
/// | `INVALID_ARGUMENT`, `UNAUTHENTICATED`, `RESOURCE_EXHAUSTED` | the same |
/// | `UNAVAILABLE`, `DEADLINE_EXCEEDED`, `CANCELLED`, `ABORTED`, `INTERNAL`, `UNKNOWN`, `DATA_LOSS` | `UNAVAILABLE`, because the check has no verdict |
/// | any other | `PERMISSION_DENIED` |
///
/// ```
/// use portolan_core::StreamError;
/// use portolan_server::{Admission, AdmissionRequest, stream_error};
///
/// # fn authenticate(_: &http::HeaderMap) -> Result<(), tonic::Status> { Ok(()) }
/// #[derive(Debug)]
/// struct Tokens;
///
/// impl Admission for Tokens {
///     async fn admit(&self, request: AdmissionRequest<'_>) -> Result<(), StreamError> {
///         authenticate(request.headers()).map_err(stream_error)
///     }
/// }
/// ```
#[must_use]
pub fn stream_error(status: Status) -> StreamError {
    let kind = match status.code() {
        Code::InvalidArgument => StreamErrorKind::Invalid,
        Code::Unauthenticated => StreamErrorKind::Unauthenticated,
        Code::ResourceExhausted => StreamErrorKind::Exhausted,
        Code::Unavailable
        | Code::DeadlineExceeded
        | Code::Cancelled
        | Code::Aborted
        | Code::Internal
        | Code::Unknown
        | Code::DataLoss => StreamErrorKind::Unavailable,
        _ => StreamErrorKind::Denied,
    };
    StreamError::new(kind, status.message())
}

/// The reason why the server does not open a stream. It answers the call at once, without callbacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub(crate) enum Rejection {
    #[error("this server has no such method")]
    NoSuchMethod,
    #[error("this server does not serve this variant of the protocol")]
    VariantDisabled,
    #[error("compressed requests are not accepted")]
    Compressed,
    #[error("the server is not ready")]
    NotReady,
    #[error("the server is shutting down")]
    Draining,
    #[error("the server has reached its limit of {max} streams")]
    TooManyStreams { max: usize },
    #[error("the peer could not be identified")]
    NoPeer,
}

impl Rejection {
    #[cfg(feature = "metrics")]
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::NoSuchMethod | Self::VariantDisabled | Self::Compressed => "unimplemented",
            Self::NotReady => "not_ready",
            Self::Draining => "draining",
            Self::TooManyStreams { .. } => "too_many_streams",
            Self::NoPeer => "panicked",
        }
    }

    pub(crate) fn status(self) -> Status {
        let code = match self {
            Self::NoSuchMethod | Self::VariantDisabled | Self::Compressed => Code::Unimplemented,
            Self::NotReady | Self::Draining => Code::Unavailable,
            Self::TooManyStreams { .. } => Code::ResourceExhausted,
            Self::NoPeer => Code::Internal,
        };
        let mut status = Status::new(code, self.to_string());
        if self == Self::Compressed {
            let identity = tonic::metadata::MetadataValue::from_static("identity");
            status
                .metadata_mut()
                .insert("grpc-accept-encoding", identity);
        }
        status
    }
}

impl CloseReason {
    pub(crate) fn status(&self) -> Status {
        match self {
            Self::HalfClosed
            | Self::Fetched
            | Self::Drained { answered: true }
            | Self::Expired { answered: true } => Status::ok(""),
            Self::Disconnected | Self::Stalled => Status::cancelled(""),
            Self::NothingPublished
            | Self::Overloaded
            | Self::NoRequest
            | Self::Expired { answered: false } => Status::unavailable(self.to_string()),
            Self::Unreadable(error) => status(code_of_unreadable(error), &error.to_string()),
            Self::NoNode => Status::invalid_argument(
                "the first request of the stream has no node; set one in the client's bootstrap",
            ),
            Self::Protocol(error) => status(code_of_breach(error), &error.to_string()),
            Self::NotAdmitted(error) | Self::SourceDenied(error) | Self::Revoked(error) => {
                status(code_of_denial(error), error.reason())
            }
            Self::Drained { answered: false } => Status::unavailable("the server is shutting down"),
            Self::ResponseTooLong { len } => Status::resource_exhausted(format!(
                "a response of {len} bytes exceeds what a gRPC message can hold"
            )),
            Self::Panicked => Status::internal("the server failed to serve this stream"),
            Self::Aborted => Status::unavailable("the server stopped"),
        }
    }

    /// The status as HTTP/2 trailers.
    pub(crate) fn trailers(&self) -> HeaderMap {
        let mut trailers = HeaderMap::new();
        if self.status().add_header(&mut trailers).is_err() {
            trailers.insert(
                Status::GRPC_STATUS,
                http::HeaderValue::from(Code::Internal as i32),
            );
        }
        trailers
    }
}

fn status(code: Code, text: &str) -> Status {
    Status::new(code, cut(text, MAX_TEXT))
}

fn code_of_unreadable(error: &RequestError) -> Code {
    match error {
        RequestError::Malformed { .. } | RequestError::NotText { .. } => Code::InvalidArgument,
        RequestError::TooLarge { .. }
        | RequestError::NodeTooLarge { .. }
        | RequestError::NodeIdTooLong { .. }
        | RequestError::TooManyNodeValues { .. }
        | RequestError::TooManyNames { .. }
        | RequestError::TooManyLoadEntries { .. }
        | RequestError::TooMuchUnread
        | RequestError::TooSlow { .. } => Code::ResourceExhausted,
        RequestError::Framing(_) => Code::Internal,
    }
}

fn code_of_breach(error: &ProtocolError) -> Code {
    match error {
        ProtocolError::TooManyTypes { .. }
        | ProtocolError::TooManyNames { .. }
        | ProtocolError::NamesTooLong { .. } => Code::ResourceExhausted,
        _ => Code::InvalidArgument,
    }
}

fn code_of_denial(error: &StreamError) -> Code {
    match error.kind() {
        StreamErrorKind::Invalid => Code::InvalidArgument,
        StreamErrorKind::Unauthenticated => Code::Unauthenticated,
        StreamErrorKind::Exhausted => Code::ResourceExhausted,
        StreamErrorKind::Unavailable => Code::Unavailable,
        // `StreamErrorKind` can get more kinds.
        _ => Code::PermissionDenied,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kind_of_an_error_determines_the_status_code() {
        let table = [
            (StreamErrorKind::Invalid, Code::InvalidArgument),
            (StreamErrorKind::Unauthenticated, Code::Unauthenticated),
            (StreamErrorKind::Denied, Code::PermissionDenied),
            (StreamErrorKind::Exhausted, Code::ResourceExhausted),
            (StreamErrorKind::Unavailable, Code::Unavailable),
        ];
        for (kind, code) in table {
            let status = CloseReason::NotAdmitted(StreamError::new(kind, "because")).status();
            assert_eq!((status.code(), status.message()), (code, "because"));
            assert_eq!(stream_error(status), StreamError::new(kind, "because"));
        }
    }

    #[test]
    fn a_fault_of_a_check_is_no_denial() {
        let kind = |code| stream_error(Status::new(code, "")).kind();
        assert_eq!(kind(Code::Internal), StreamErrorKind::Unavailable);
        assert_eq!(kind(Code::DeadlineExceeded), StreamErrorKind::Unavailable);
        assert_eq!(kind(Code::NotFound), StreamErrorKind::Denied);
    }

    #[test]
    fn text_that_does_not_fit_a_header_is_escaped() {
        let reason = CloseReason::NotAdmitted(StreamError::denied("não\r\ngrpc-status: 0"));
        let trailers = reason.trailers();
        assert_eq!(trailers["grpc-status"], "7");
        assert_eq!(trailers["grpc-message"], "n%C3%A3o%0D%0Agrpc-status:%200");
    }

    #[test]
    fn quoted_text_of_the_client_is_limited() {
        let error = ProtocolError::WrongType {
            expected: "t".into(),
            found: "x".repeat(1 << 20),
        };
        let status = CloseReason::Protocol(error).status();
        assert_eq!(status.message().len(), MAX_TEXT);
        assert!(status.message().starts_with("this service serves t, not"));
    }

    #[test]
    fn a_drained_stream_ends_with_ok_only_if_it_had_a_response() {
        let code = |answered| CloseReason::Drained { answered }.status().code();
        assert_eq!(code(true), Code::Ok);
        assert_eq!(code(false), Code::Unavailable);
    }
}
