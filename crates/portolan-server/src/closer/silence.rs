//! Tells a connection that the server gave up on from one that its client closed.
//!
//! hyper does not report why a connection has ended. However, a client can only end a call with a frame, an EOF or a reset. If none of
//! these has arrived lately, a keepalive has timed out.

use std::io;
use std::sync::Mutex;
use std::time::Duration;

use portolan_core::internal::lock;
use tokio::time::Instant;

/// Longer than a busy server needs from a `RST_STREAM` to the end of its stream, and shorter than usual keepalive settings.
const MIN_SILENCE: Duration = Duration::from_secs(5);

/// The time of the client's last bytes. `None` before the first ones, and after the client has closed the connection.
#[derive(Debug, Default)]
pub(crate) struct Silence(Mutex<Option<Instant>>);

impl Silence {
    /// A length of 0 is an EOF.
    pub(crate) fn note_read(&self, len: usize) {
        *lock(&self.0) = (len > 0).then(Instant::now);
    }

    pub(crate) fn note_error(&self, error: &io::Error) {
        // Other errors, such as a TCP timeout, do not come from the client.
        if matches!(
            error.kind(),
            io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe
        ) {
            *lock(&self.0) = None;
        }
    }

    pub(crate) fn is_long(&self) -> bool {
        lock(&self.0).is_some_and(|last| last.elapsed() >= MIN_SILENCE)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    async fn is_long_after(event: impl FnOnce(&Silence)) -> bool {
        let silence = Silence::default();
        silence.note_read(9);
        assert!(!silence.is_long());
        event(&silence);
        advance(MIN_SILENCE).await;
        silence.is_long()
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_has_closed_its_connection_is_not_silent() {
        let [reset, timeout] =
            [io::ErrorKind::ConnectionReset, io::ErrorKind::TimedOut].map(io::Error::from);
        assert!(is_long_after(|_| {}).await);
        assert!(is_long_after(|silence| silence.note_error(&timeout)).await);
        assert!(!is_long_after(|silence| silence.note_read(0)).await);
        assert!(!is_long_after(|silence| silence.note_error(&reset)).await);
    }
}
