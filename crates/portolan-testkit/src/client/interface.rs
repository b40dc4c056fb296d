use std::fmt::Debug;
use std::time::Duration;

use portolan_engine::Variant;
use portolan_engine::internal::{Request, Response};

/// A client that a [`Pair`](crate::Pair) can drive. Like a session it has no clock of its own.
pub trait Client: Debug {
    /// The protocol variant that it uses.
    fn variant(&self) -> Variant;

    /// Whether it needs a response to a delta wildcard whose claims are current. A server reads that from a real client's node.
    fn awaits_first_response(&self) -> bool {
        true
    }

    /// A new stream is open. Requests that were queued for the previous one are dropped, and its nonces are void.
    fn handle_connected(&mut self, now: Duration);

    /// A response was received.
    fn handle_response(&mut self, now: Duration, response: &Response);

    /// The time of [`poll_timeout`](Self::poll_timeout) has come.
    fn handle_timeout(&mut self, _now: Duration) {}

    /// The next request to send.
    fn poll_request(&mut self) -> Option<Request>;

    /// When to call [`handle_timeout`](Self::handle_timeout), unless something else happens before.
    fn poll_timeout(&self) -> Option<Duration> {
        None
    }
}
