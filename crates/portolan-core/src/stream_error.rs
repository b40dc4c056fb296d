/// The reason why the server denies a stream. Return it from an admission check or from a [`NodeHash`](crate::NodeHash).
///
/// ```
/// use portolan_core::{Peer, StreamError};
///
/// fn identity(peer: &Peer) -> Result<&str, StreamError> {
///     peer.identity().ok_or_else(|| StreamError::denied("a client certificate is required"))
/// }
/// ```
///
/// The server ends the stream with the gRPC status for the error's [kind](StreamErrorKind). The client receives your text, so keep
/// internal details out of it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct StreamError {
    kind: StreamErrorKind,
    reason: String,
}

/// The kind of a [`StreamError`], which determines the gRPC status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StreamErrorKind {
    /// The request is invalid. Another attempt would fail as well.
    Invalid,
    /// The client has not authenticated itself.
    Unauthenticated,
    /// The client lacks permission.
    Denied,
    /// A limit is reached.
    Exhausted,
    /// The server is temporarily unavailable. The client should retry.
    Unavailable,
}

impl StreamError {
    /// Creates an error. The server sends the reason to the client.
    pub fn new(kind: StreamErrorKind, reason: impl Into<String>) -> Self {
        Self {
            kind,
            reason: reason.into(),
        }
    }

    /// Creates an error of kind [`StreamErrorKind::Invalid`].
    pub fn invalid(reason: impl Into<String>) -> Self {
        Self::new(StreamErrorKind::Invalid, reason)
    }

    /// Creates an error of kind [`StreamErrorKind::Denied`].
    pub fn denied(reason: impl Into<String>) -> Self {
        Self::new(StreamErrorKind::Denied, reason)
    }

    /// Creates an error of kind [`StreamErrorKind::Unavailable`].
    pub fn unavailable(reason: impl Into<String>) -> Self {
        Self::new(StreamErrorKind::Unavailable, reason)
    }

    /// The kind.
    #[must_use]
    pub fn kind(&self) -> StreamErrorKind {
        self.kind
    }

    /// The reason.
    #[must_use]
    pub fn reason(&self) -> &str {
        &self.reason
    }
}
