use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use portolan_core::internal::LogLimit;
use tokio::task::{AbortHandle, JoinSet};
use tokio_rustls::rustls;
use tokio_rustls::server::TlsStream;

use super::Tls;
use crate::limited_line::Limited;
use crate::limits::handshakes::Layers;
use crate::transport::{Connection, Incoming};

/// Accepts TLS connections, for example for tonic's `serve_with_incoming`. Created by [`Incoming::with_tls`].
///
/// It offers HTTP/2 and HTTP/1.1 by ALPN, and prefers HTTP/2. It logs failed handshakes as warnings, at most once per minute
/// for each address and cause.
#[derive(Debug)]
#[must_use = "it accepts when it is polled"]
pub struct TlsIncoming {
    incoming: Incoming,
    tls: Tls,
    /// The connections in their TLS handshake. `Incoming` limits their number and duration.
    handshakes: JoinSet<Result<TlsStream<Connection>, (io::Error, Connection)>>,
    may_serve_http1: bool,
    failures: Limited,
    watch: AbortHandle,
}

impl TlsIncoming {
    pub(in crate::transport) fn new(incoming: Incoming, tls: Tls) -> Self {
        let watch = tokio::spawn(tls.clone().watch()).abort_handle();
        Self {
            incoming,
            tls,
            handshakes: JoinSet::new(),
            may_serve_http1: true,
            failures: Limited::default(),
            watch,
        }
    }

    /// If the server is known to have only HTTP/2, other clients fail in the handshake, where both sides see the reason.
    pub(in crate::transport) fn with_http1(mut self, may_serve: bool) -> Self {
        self.may_serve_http1 = may_serve;
        self
    }

    fn note_failure(&self, error: &io::Error, connection: &Connection) {
        let tls_error = error
            .get_ref()
            .and_then(|inner| inner.downcast_ref::<rustls::Error>());
        if let Some(tls_error) = tls_error {
            self.tls.0.expired_handshakes.note_failure(tls_error);
        }
        if !self.may_serve_http1 && tls_error == Some(&rustls::Error::NoApplicationProtocol) {
            connection.first_bytes.warn_of_missing_http2();
        }
        let address = connection.peer();
        let peer = address.map(tracing::field::display);
        let error = LogLimit::cut(error);
        // TCP health checks connect and close all the time.
        if !connection.first_bytes.has_received() {
            return tracing::debug!(peer, error, "connection closed before its TLS handshake");
        }
        // The error for an expired certificate contains the current time.
        let cause = error.replace(|c: char| c.is_ascii_digit(), "");
        self.failures
            .write((address.map(|address| address.ip()), cause), |suppressed| {
                tracing::warn!(peer, error, suppressed, "TLS handshake failed");
            });
    }
}

impl Stream for TlsIncoming {
    type Item = Result<TlsStream<Connection>, Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        // This loop ends, because the acceptor pauses after each batch.
        while let Poll::Ready(connection) = this.incoming.poll_accept(cx, Layers::TlsAndHttp) {
            let handshake = this.tls.acceptor(this.may_serve_http1).accept(connection);
            this.handshakes.spawn(handshake.into_fallible());
        }
        loop {
            match ready!(this.handshakes.poll_join_next(cx)) {
                Some(Ok(Ok(connection))) => return Poll::Ready(Some(Ok(connection))),
                Some(Ok(Err((error, connection)))) => this.note_failure(&error, &connection),
                Some(Err(error)) => tracing::debug!(%error, "TLS handshake ended"),
                // `poll_accept` wakes this task.
                None => return Poll::Pending,
            }
        }
    }
}

impl Drop for TlsIncoming {
    fn drop(&mut self) {
        self.watch.abort();
    }
}
