use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::pki_types::ServerName;

use super::record::{Answer, Kind, Record, Target};
use crate::TestError;

/// The timeout of a request: longer than any timeout of Envoy.
const TIMEOUT: Duration = Duration::from_secs(30);

type Connection = SendRequest<Empty<Bytes>>;

/// The receiver of the requests.
#[derive(Clone, Debug)]
pub struct Server {
    /// Its address.
    pub address: SocketAddr,
    /// The host in requests, which is also the name in its certificate.
    pub host: String,
    /// The settings of its clients, if it has TLS.
    pub tls: Option<Arc<ClientConfig>>,
}

impl From<SocketAddr> for Server {
    /// A server without TLS.
    fn from(address: SocketAddr) -> Self {
        Self {
            address,
            host: address.to_string(),
            tls: None,
        }
    }
}

impl Server {
    /// The certificate that the server presents in a full handshake, as DER.
    ///
    /// # Errors
    /// The server has no TLS, or the handshake failed.
    pub async fn certificate(&self) -> Result<Vec<u8>, TestError> {
        let mut config = ClientConfig::clone(self.tls.as_ref().ok_or("the server has no TLS")?);
        // A resumed session has the certificate of its first handshake.
        config.resumption = Resumption::disabled();
        let name = ServerName::try_from(self.host.clone())?;
        let stream = TcpStream::connect(self.address).await?;
        let handshake = TlsConnector::from(Arc::new(config)).connect(name, stream);
        let stream = timeout(TIMEOUT, handshake).await??;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        Ok(chain.first().ok_or("the chain is empty")?.to_vec())
    }
}

/// Sends requests one after the other, and never repeats one.
#[derive(Debug)]
pub(super) struct Client {
    server: Server,
    kind: Kind,
    kept: Option<Connection>,
}

impl Client {
    pub(super) fn new(server: Server, kind: Kind) -> Self {
        Self {
            server,
            kind,
            kept: None,
        }
    }

    pub(super) async fn request(&mut self, path: &Arc<str>) -> Record {
        let started = Instant::now();
        let answer = self.answer(path).await;
        Record {
            kind: self.kind,
            path: Arc::clone(path),
            started,
            ended: Instant::now(),
            answer,
        }
    }

    async fn answer(&mut self, path: &str) -> Answer {
        let request = request(&self.server, &self.kind.target(path));
        let kept = self.kept.take();
        match timeout(TIMEOUT, exchange(&self.server, kept, request)).await {
            Ok(Ok((status, body, connection))) => {
                self.kept = (self.kind != Kind::New).then_some(connection);
                Answer::Response(status, body)
            }
            Ok(Err(what)) => Answer::Transport(what),
            Err(_) => Answer::None,
        }
    }
}

fn request(server: &Server, (path, headers): &Target) -> Request<Empty<Bytes>> {
    let mut request = Request::get(path).header("host", &server.host);
    for (name, value) in headers {
        request = request.header(*name, value);
    }
    request
        .body(Empty::new())
        .expect("paths and headers are valid")
}

/// Sends a request over the kept connection, or over a new one if the kept one was closed before anything was written.
async fn exchange(
    server: &Server,
    kept: Option<Connection>,
    request: Request<Empty<Bytes>>,
) -> Result<(u16, String, Connection), String> {
    let (connection, response) = match send_kept(kept, request).await? {
        Sent::Answered(connection, response) => (connection, response),
        Sent::Not(request) => {
            let mut fresh = connect(server).await?;
            let response = fresh.send_request(request).await;
            let response = response.map_err(|error| format!("new: {}", describe(&error)))?;
            (fresh, response)
        }
    };
    let status = response.status().as_u16();
    let body = response.into_body().collect().await;
    let body = body.map_err(|error| format!("in the body: {}", describe(&error)))?;
    let body = String::from_utf8_lossy(&body.to_bytes()).into_owned();
    Ok((status, body, connection))
}

enum Sent {
    Answered(Connection, Response<Incoming>),
    Not(Request<Empty<Bytes>>),
}

async fn send_kept(
    kept: Option<Connection>,
    request: Request<Empty<Bytes>>,
) -> Result<Sent, String> {
    let Some(mut kept) = kept else {
        return Ok(Sent::Not(request));
    };
    if kept.ready().await.is_err() {
        return Ok(Sent::Not(request));
    }
    match kept.try_send_request(request).await {
        Ok(response) => Ok(Sent::Answered(kept, response)),
        Err(mut error) => match error.take_message() {
            Some(request) => Ok(Sent::Not(request)),
            None => Err(format!("reused: {}", describe(error.error()))),
        },
    }
}

async fn connect(server: &Server) -> Result<Connection, String> {
    let stream = TcpStream::connect(server.address).await;
    let stream = stream.map_err(|error| format!("connect: {}", error.kind()))?;
    let _ = stream.set_nodelay(true);
    let Some(config) = &server.tls else {
        return open(stream).await;
    };
    let name = ServerName::try_from(server.host.clone()).map_err(|error| error.to_string())?;
    let connector = TlsConnector::from(Arc::clone(config));
    let stream = connector.connect(name, stream).await;
    open(stream.map_err(|error| format!("TLS: {error}"))?).await
}

async fn open(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Result<Connection, String> {
    let opened = http1::handshake(TokioIo::new(stream)).await;
    let (connection, driver) = opened.map_err(|error| describe(&error))?;
    tokio::spawn(driver);
    Ok(connection)
}

/// The innermost error.
fn describe(error: &hyper::Error) -> String {
    let mut reason: &dyn std::error::Error = error;
    while let Some(source) = reason.source() {
        reason = source;
    }
    reason.to_string()
}
