//! The values that the limits report to the observers.

/// The streams that start at this moment, see [`XdsServer::starts`](crate::XdsServer::starts).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StartStatus {
    /// The number of streams that wait for their start.
    pub waiting: usize,
    /// The number of streams that start.
    pub streams: usize,
    /// The bytes of their first responses. A response that is not built yet counts with the size of the previous one.
    pub bytes: usize,
}

/// Why the server could not take a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Refusal<'a> {
    TooManyConnections { max: usize },
    AcceptFailed(&'a std::io::Error),
}
