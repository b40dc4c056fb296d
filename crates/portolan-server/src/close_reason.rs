use std::fmt;

use portolan_core::StreamError;
use portolan_engine::ProtocolError;

use crate::RequestError;

/// The reason why a stream closed. Except for [`Disconnected`](Self::Disconnected) and [`Stalled`](Self::Stalled), the
/// client receives a gRPC status.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CloseReason {
    /// The client closed its side, and the server has sent all pending replies. Status `OK`.
    HalfClosed,
    /// The server answered a `Fetch` call. Status `OK`.
    Fetched,
    /// Nothing was published for the client while its `Fetch` call waited. Status `UNAVAILABLE`.
    NothingPublished,
    /// The client reset the stream, or its connection is closed.
    Disconnected,
    /// The client sent an invalid message. Status `INVALID_ARGUMENT`; `RESOURCE_EXHAUSTED` if it exceeds a limit.
    Unreadable(RequestError),
    /// The first request has no node. Status `INVALID_ARGUMENT`.
    NoNode,
    /// The client broke a rule of the protocol, or exceeded a limit. Status as for [`Unreadable`](Self::Unreadable).
    Protocol(ProtocolError),
    /// The [`Admission`](crate::Admission) check denied the stream, or a later request. Without a check, the client
    /// was [refused a secret](crate::AdmitAll). The error determines the status.
    NotAdmitted(StreamError),
    /// The source denied the node, for example because it belongs to no node group. The error determines the status.
    SourceDenied(StreamError),
    /// The program [closed](crate::XdsServer::close_streams) the stream, or the server closed the connection instead of sending
    /// a secret, because the client's certificate had expired. The error determines the status.
    Revoked(StreamError),
    /// The client had not sent its first request when a new stream [needed its place](crate::XdsServerBuilder::with_max_streams).
    /// Status `UNAVAILABLE`.
    NoRequest,
    /// Too many streams started at the same time, see
    /// [`with_max_starting_streams`](crate::XdsServerBuilder::with_max_starting_streams). Status `UNAVAILABLE`.
    Overloaded,
    /// The server is shutting down. Status `OK` if the stream had a response, otherwise `UNAVAILABLE`, so that the
    /// client connects to another server.
    Drained {
        /// Whether the server sent a response on the stream.
        answered: bool,
    },
    /// The stream has reached its [maximum age](crate::XdsServerBuilder::with_max_stream_age). Status as for
    /// [`Drained`](Self::Drained).
    Expired {
        /// Whether the server sent a response on the stream.
        answered: bool,
    },
    /// The client [does not read](crate::XdsServerBuilder::with_stall_after), so the server reset the stream.
    Stalled,
    /// A response exceeds the maximum size of a gRPC message. Status `RESOURCE_EXHAUSTED`.
    ResponseTooLong {
        /// The size of the message in bytes.
        len: usize,
    },
    /// The source, the admission check or the server panicked. Status `INTERNAL`.
    Panicked,
    /// The runtime was shut down.
    Aborted,
}

const EXPIRED_CERTIFICATE: &str = "the client's certificate has expired";

impl CloseReason {
    pub(crate) fn expired_certificate() -> Self {
        Self::Revoked(StreamError::unavailable(EXPIRED_CERTIFICATE))
    }

    /// Whether the server closed the stream because it did not accept the client or one of its requests.
    pub(crate) fn is_denial(&self) -> bool {
        match self {
            Self::NoNode | Self::NotAdmitted(_) | Self::SourceDenied(_) | Self::Protocol(_) => true,
            Self::NoRequest | Self::Overloaded => true,
            // A client with an expired certificate is only asked to present its renewed one.
            Self::Revoked(error) => error.reason() != EXPIRED_CERTIFICATE,
            // The end of a connection can look like a broken frame.
            Self::Unreadable(error) => !matches!(error, RequestError::Framing(_)),
            _ => false,
        }
    }

    /// The reason as one word without details, for logs and metrics.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::HalfClosed => "half_closed",
            Self::Fetched => "fetched",
            Self::NothingPublished => "nothing_published",
            Self::Disconnected => "disconnected",
            Self::Unreadable(_) => "unreadable",
            Self::NoNode => "no_node",
            Self::Protocol(_) => "protocol",
            Self::NotAdmitted(_) => "not_admitted",
            Self::SourceDenied(_) => "source_denied",
            Self::Revoked(_) => "revoked",
            Self::NoRequest => "no_request",
            Self::Overloaded => "overloaded",
            Self::Drained { .. } => "drained",
            Self::Expired { .. } => "expired",
            Self::Stalled => "stalled",
            Self::ResponseTooLong { .. } => "response_too_long",
            Self::Panicked => "panicked",
            Self::Aborted => "aborted",
        }
    }
}

impl fmt::Display for CloseReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::HalfClosed => f.write_str("the client closed the stream"),
            Self::Fetched => f.write_str("the request was answered"),
            Self::NothingPublished => f.write_str("nothing was published for this node yet"),
            Self::Disconnected => f.write_str("the client disconnected"),
            Self::Unreadable(error) => write!(f, "unreadable request: {error}"),
            Self::NoNode => f.write_str("the first request has no node"),
            Self::Protocol(error) => error.fmt(f),
            Self::NotAdmitted(error) => write!(f, "not admitted: {error}"),
            Self::SourceDenied(error) => write!(f, "denied by the source: {error}"),
            Self::Revoked(error) => write!(f, "closed by the server: {error}"),
            Self::NoRequest => f.write_str("the server is full, and the client sent no request"),
            Self::Overloaded => f.write_str("too many clients connect at the same time"),
            Self::Drained { .. } => f.write_str("the server is shutting down"),
            Self::Expired { .. } => f.write_str("the stream has reached its maximum age"),
            Self::Stalled => f.write_str("the client does not read"),
            Self::ResponseTooLong { len } => write!(f, "a response of {len} bytes is too long"),
            Self::Panicked => f.write_str("the server panicked"),
            Self::Aborted => f.write_str("the runtime was shut down"),
        }
    }
}

impl From<RequestError> for CloseReason {
    fn from(error: RequestError) -> Self {
        Self::Unreadable(error)
    }
}

impl From<ProtocolError> for CloseReason {
    fn from(error: ProtocolError) -> Self {
        Self::Protocol(error)
    }
}
