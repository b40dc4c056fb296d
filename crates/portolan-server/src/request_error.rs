use std::time::Duration;

/// The client sent an invalid request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The message is not protobuf.
    #[error("{message} is not valid protobuf: {reason}")]
    Malformed {
        /// Name of the message.
        message: &'static str,
        /// The reason and its position.
        reason: String,
    },
    /// A string is not valid UTF-8.
    #[error("{message}.{field} is not valid UTF-8")]
    NotText {
        /// Name of the message.
        message: &'static str,
        /// Name of the field.
        field: &'static str,
    },
    /// The request exceeds [`with_max_request_size`](crate::XdsServerBuilder::with_max_request_size).
    #[error("the request has {len} bytes, which exceeds the limit of {max}")]
    TooLarge {
        /// Length of the request.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// The node exceeds [`with_max_node_size`](crate::XdsServerBuilder::with_max_node_size).
    #[error("the node has {len} bytes, which exceeds the limit of {max}")]
    NodeTooLarge {
        /// Length of the node.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// The node id is too long.
    #[error("the node id has {len} bytes, which exceeds the limit of {max}")]
    NodeIdTooLong {
        /// Length of the id.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// The node has too many metadata values and client features.
    #[error("the node has more than {max} metadata values and client features")]
    TooManyNodeValues {
        /// The limit.
        max: usize,
    },
    /// The request has more names than a stream may have.
    #[error("the request has more than {max} names")]
    TooManyNames {
        /// The limit.
        max: usize,
    },
    /// A load report has too many entries.
    #[error("the load report has more than {max} clusters, localities, endpoints and metrics")]
    TooManyLoadEntries {
        /// The limit.
        max: usize,
    },
    /// Too many bytes of requests on this connection have not arrived completely. See
    /// [`with_max_unread`](crate::XdsServerBuilder::with_max_unread).
    #[error("too many requests on this connection are incomplete")]
    TooMuchUnread,
    /// The rest of a request did not arrive in time: within a minute, or sooner if other clients wait for the memory.
    #[error("the request is incomplete after {after:.1?}")]
    TooSlow {
        /// The time since the server reserved memory for the request.
        after: Duration,
    },
    /// The gRPC framing is invalid.
    #[error("the gRPC framing is invalid: {0}")]
    Framing(&'static str),
}
