use super::resolution::RequestedName;

/// A task for the resolver.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step<K> {
    /// Resolve the name, and pass the result with the ticket to [`Resolutions::answer`](super::Resolutions::answer). A name that has to be resolved
    /// again has the same ticket.
    Resolve(Ticket, RequestedName<K>),
    /// Stop resolving the name, because its deadline passed or its result was set otherwise. A result would be ignored.
    Cancel(Ticket),
    /// Stop resolving the name and free its data, because no client is subscribed to it anymore. Occurs once for each
    /// ticket.
    Release(Ticket, RequestedName<K>),
}

/// Identifies a requested name while clients are subscribed to it or its result is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub(super) u64);
