/// Whether the server accepts new streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    NotReady,
    Ready,
    /// The server is shutting down permanently.
    Draining,
}

impl Condition {
    pub(crate) const fn of(ready: bool) -> Self {
        match ready {
            true => Self::Ready,
            false => Self::NotReady,
        }
    }
}
