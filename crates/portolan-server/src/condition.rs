/// Whether the server accepts new streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    NotReady,
    Ready,
    /// The server accepts streams, but its health service sends clients to other replicas.
    Empty,
    /// The server is shutting down permanently.
    Draining,
}

impl Condition {
    pub(crate) const fn of(ready: bool) -> Self {
        if ready { Self::Ready } else { Self::NotReady }
    }
}
