//! Serves ADS on a server whose tonic is incompatible with Portolan's. Copy this file into your program.
//!
//! `tonic` is your version, and `portolan::tonic` is ours. Both must use the same `http` and `http-body`. Each has its own
//! `NamedService` and `Connected` traits, so the service and the connections each need a wrapper.

use std::convert::Infallible;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use portolan::XdsServer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_stream::{Stream, StreamExt};
use tower_service::Service;

/// Serves ADS until `shutdown` completes. `incoming` is a [`portolan::Incoming`], with or without `with_tls`.
pub async fn serve<C>(
    xds: &XdsServer,
    incoming: impl Stream<Item = Result<C, Infallible>>,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> Result<(), tonic::transport::Error>
where
    C: portolan::tonic::transport::server::Connected,
    C: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let incoming = incoming.map(|connection| connection.map(PortolanConnection));
    tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(30)))
        .add_service(PortolanService(xds.ads())) // and your other services
        .serve_with_incoming_shutdown(incoming, xds.drain_after(shutdown))
        .await
}

/// One of Portolan's services, for your tonic's `add_service`.
#[derive(Clone, Debug)]
pub struct PortolanService<S>(pub S);

impl<S: portolan::tonic::server::NamedService> tonic::server::NamedService for PortolanService<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: Service<R>, R> Service<R> for PortolanService<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: R) -> S::Future {
        self.0.call(request)
    }
}

/// A connection from Portolan's listener, for your tonic's server.
///
/// Portolan finds the address, the certificate and the connection of a call by the type of its `ConnectInfo`. This wrapper
/// makes your tonic attach Portolan's type to each call. In your own services, `Request::remote_addr` and `peer_certs`
/// therefore return `None`; use [`XdsServer::peer_of`] instead.
#[derive(Debug)]
pub struct PortolanConnection<C>(pub C);

impl<C: portolan::tonic::transport::server::Connected> tonic::transport::server::Connected
    for PortolanConnection<C>
{
    type ConnectInfo = C::ConnectInfo;

    fn connect_info(&self) -> C::ConnectInfo {
        self.0.connect_info()
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for PortolanConnection<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for PortolanConnection<C> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
