use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::sleep;
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic::transport::{Error, Server};
use tower_service::Service;

#[cfg(any(feature = "tls-aws-lc", feature = "tls-ring"))]
use super::Tls;
use super::gather::Gathering;
use super::{Connections, Incoming};
use crate::XdsServer;

/// Keeps a loop around `serve`, such as one with an iteration for each lease, from spinning after the shutdown.
const PAUSE_AFTER_SHUTDOWN: Duration = Duration::from_millis(100);

/// A server that was not started yet. Returned by [`XdsServer::serve`].
///
/// ```no_run
/// use portolan_server::XdsServer;
/// use portolan_server::transport::{Incoming, shutdown_signal};
///
/// # async fn example(xds: XdsServer) -> Result<(), Box<dyn std::error::Error>> {
/// xds.serve(Incoming::bind("[::]:18000")?)
///     .until(shutdown_signal())
///     .await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "the server starts when `until` is awaited"]
pub struct Serve {
    xds: XdsServer,
    incoming: Incoming,
    /// The settings of the user, if any.
    transport: Option<Server>,
    routes: Option<Routes>,
    grace: Duration,
    gathers_frames: bool,
    #[cfg(any(feature = "tls-aws-lc", feature = "tls-ring"))]
    tls: Option<Tls>,
}

impl Serve {
    pub(crate) fn new(xds: XdsServer, incoming: Incoming) -> Self {
        Self {
            transport: None,
            xds,
            incoming,
            routes: None,
            grace: Duration::from_secs(10),
            gathers_frames: true,
            #[cfg(any(feature = "tls-aws-lc", feature = "tls-ring"))]
            tls: None,
        }
    }

    /// Sets the services. Default: [`XdsServer::routes`].
    pub fn with_routes(mut self, routes: Routes) -> Self {
        self.routes = Some(routes);
        self
    }

    /// Adds a gRPC service to the [routes](Self::with_routes), for example one of your own or the health service. It shares
    /// the port, the TLS settings and the graceful shutdown of the discovery services.
    ///
    /// If Envoy calls the service for each request, raise `http2_max_pending_accept_reset_streams` in
    /// [`with_transport`](Self::with_transport). Otherwise, one client that cancels more than 20 requests can close the connection
    /// that carries the calls of other clients.
    ///
    /// # Panics
    /// Panics if the routes already have a service with this name.
    pub fn with_service<S>(mut self, service: S) -> Self
    where
        S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
        S: NamedService + Clone + Send + Sync + 'static,
        S::Future: Send + 'static,
    {
        let routes = self.routes.take().unwrap_or_else(|| self.xds.routes());
        self.with_routes(routes.add_service(service))
    }

    /// Sets the HTTP/2 and TLS settings. Default: [`XdsServer::transport`], which you can extend.
    pub fn with_transport(mut self, transport: Server) -> Self {
        self.transport = Some(transport);
        self
    }

    /// Serves TLS with certificates that you can renew without a restart. Do not set tonic's `tls_config` as well.
    ///
    /// The server offers HTTP/2 by ALPN. After [`with_transport`](Self::with_transport) it offers HTTP/1.1 too, which REST
    /// clients need, and which that transport serves if it has `accept_http1`.
    ///
    /// ```no_run
    /// use portolan_server::XdsServer;
    /// use portolan_server::transport::{Incoming, TlsFiles, shutdown_signal};
    ///
    /// # async fn example(xds: XdsServer) -> Result<(), Box<dyn std::error::Error>> {
    /// let tls = TlsFiles::new("tls.crt", "tls.key").with_client_ca("ca.crt").load()?;
    /// xds.serve(Incoming::bind("[::]:18000")?)
    ///     .with_tls(tls)
    ///     .until(shutdown_signal())
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    #[cfg(any(feature = "tls-aws-lc", feature = "tls-ring"))]
    pub fn with_tls(mut self, tls: Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Sets how long, after the drain window, calls of other services and clients that do not read can keep their
    /// connections open. Default: 10 s.
    pub fn with_grace(mut self, grace: Duration) -> Self {
        self.grace = grace;
        self
    }

    /// Writes each HTTP/2 frame with a system call of its own, as tonic does. Default: up to 32 frames of a large response
    /// share one call.
    ///
    /// Gathering depends on the way in which hyper and h2 flush a connection. Use this switch if the end of a large response
    /// arrives late after an update of these crates. Large responses then need more CPU time.
    pub fn without_gathered_frames(mut self) -> Self {
        self.gathers_frames = false;
        self
    }

    /// Serves until `signal` completes, and then shuts down:
    ///
    /// 1. The server accepts no further connections and streams. Clients are notified with a GOAWAY, and the health
    ///    service reports `NOT_SERVING`.
    /// 2. The streams end during the [drain window](crate::XdsServerBuilder::with_drain_window), after their pending
    ///    replies and with a status.
    /// 3. Connections without calls are closed. The remaining ones are closed after the grace period.
    ///
    /// **The shutdown is final**, and ends the streams on all ports of the [`XdsServer`]. A call that starts after it logs an
    /// error, closes its port and returns `Ok` after 100 ms.
    ///
    /// Dropping the future before the signal closes only this port and its connections, immediately. You can then serve again.
    ///
    /// # Errors
    /// Returns the error of tonic's transport.
    pub async fn until(self, signal: impl Future) -> Result<(), Error> {
        let (stop, stopped) = oneshot::channel();
        let mut served = self.boxed(stopped);
        let signal = async move {
            signal.await;
        };
        tokio::select! {
            result = &mut served => return result,
            () = signal => {}
        }
        let _ = stop.send(());
        served.await
    }

    /// Rust compiles a future in the crate that polls it. Behind this box, the servers of tonic, hyper and h2 are compiled here
    /// once, and not again in each build of the user's program.
    #[inline(never)]
    fn boxed(
        self,
        signal: oneshot::Receiver<()>,
    ) -> Pin<Box<dyn Future<Output = Result<(), Error>> + Send>> {
        Box::pin(self.run(signal))
    }

    async fn run(mut self, signal: oneshot::Receiver<()>) -> Result<(), Error> {
        if self.xds.is_draining() {
            // An open port would attract clients, and pass TCP probes. Only tonic can construct its error type.
            drop(self.incoming);
            self.xds.log().served_after_shutdown();
            sleep(PAUSE_AFTER_SHUTDOWN).await;
            return Ok(());
        }
        // tonic spawns a task for each connection, which would outlive this future if it is dropped.
        let connections = CloseOnDrop(self.incoming.connections());
        let window = self.xds.drain_window();
        let grace = self.grace;
        let (started, start) = oneshot::channel();
        let xds = self.xds.clone();
        let signal = async move {
            let _ = signal.await;
            // When this future ends, tonic waits for all calls. Discovery streams only end because of the drain.
            xds.drain_within(window);
            let _ = started.send(());
        };
        let routes = self.routes.take().unwrap_or_else(|| self.xds.routes());
        let served = self.accept(routes, signal);
        let too_late = async {
            let _ = start.await;
            sleep(window.saturating_add(grace)).await;
        };
        tokio::pin!(served);
        tokio::select! {
            served = &mut served => return served,
            () = too_late => {}
        }
        // A client that does not read, or a call of another service, would delay the end without a limit.
        let open = connections.0.open();
        tracing::warn!(open, "closing connections with open calls");
        connections.0.close();
        served.await
    }

    async fn accept(self, routes: Routes, signal: impl Future<Output = ()>) -> Result<(), Error> {
        let transport = self.transport.clone();
        let mut transport = transport.unwrap_or_else(|| self.xds.transport());
        let router = transport.add_routes(routes);
        let lenders = self.gathers_frames.then(|| Arc::clone(self.xds.lenders()));
        #[cfg(any(feature = "tls-aws-lc", feature = "tls-ring"))]
        if let Some(tls) = self.tls {
            self.xds.note_tls(&tls);
            // tonic has no getter for `accept_http1`, so the user's settings may have it.
            let incoming = self.incoming.with_tls(tls);
            let incoming = incoming.with_http1(self.transport.is_some());
            let incoming = Gathering::new(incoming, lenders, |tls| tls.get_mut().0);
            return router.serve_with_incoming_shutdown(incoming, signal).await;
        }
        let incoming = Gathering::new(self.incoming, lenders, |socket| socket);
        router.serve_with_incoming_shutdown(incoming, signal).await
    }
}

struct CloseOnDrop(Connections);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// A tonic server with settings for discovery services.
pub(crate) fn tuned(oldest: Option<Duration>) -> Server {
    let server = Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(30)))
        .http2_keepalive_timeout(Some(Duration::from_secs(20)))
        .initial_stream_window_size(64 * 1024)
        // h2 closes a connection if the overhead of unread small frames, up to 256 bytes each, exceeds half of the window. All
        // streams of a connection may send an ACK at once.
        .initial_connection_window_size(8 * 1024 * 1024)
        .max_concurrent_streams(10_000);
    match oldest {
        Some(age) => server.max_connection_age(age),
        None => server,
    }
}
