//! The warning for a client that uses another protocol than the port.

use std::future::pending;
use std::net::SocketAddr;

use portolan_harness::{Authority, trusting};
use portolan_server::transport::{Incoming, TlsFiles};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tonic::transport::{Server, ServerTlsConfig};

use crate::loopback::{TOO_LONG, server};
use crate::source::TestSource;
use crate::warnings::Warnings;

const HTTP1: &[u8] = b"POST /a.B/C HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const PROXY_V1: &[u8] = b"PROXY TCP4 127.0.0.1 127.0.0.1 1000 2000\r\n";
const PROXY_V2: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0";

#[derive(Clone, Copy, Debug)]
enum Kind {
    Serve,
    ServeWithTls,
    Tonic,
    TonicWithHttp1,
    TonicWithTls,
}

const PLAIN: [Kind; 3] = [Kind::Serve, Kind::Tonic, Kind::TonicWithHttp1];
const SECURE: [Kind; 2] = [Kind::ServeWithTls, Kind::TonicWithTls];

struct Port {
    address: SocketAddr,
    authority: Authority,
}

impl Port {
    fn open(kind: Kind) -> Self {
        let authority = Authority::default();
        let incoming = Incoming::bind("127.0.0.1:0").unwrap();
        let address = incoming.local_addr().unwrap();
        let xds = server(&TestSource::default());
        let on_tonic = |mut tonic: Server, incoming: Incoming| {
            let router = tonic.add_routes(xds.routes());
            tokio::spawn(router.serve_with_incoming(incoming))
        };
        match kind {
            Kind::Serve => tokio::spawn(xds.serve(incoming).until(pending::<()>())),
            Kind::ServeWithTls => {
                let [certificate, key] = authority.issue_files("localhost");
                let tls = TlsFiles::new(certificate, key).load().unwrap();
                tokio::spawn(xds.serve(incoming).with_tls(tls).until(pending::<()>()))
            }
            Kind::Tonic => on_tonic(Server::builder(), incoming),
            Kind::TonicWithHttp1 => on_tonic(Server::builder().accept_http1(true), incoming),
            Kind::TonicWithTls => {
                let identity = authority.issue(&["localhost"]).for_tonic();
                let tls = ServerTlsConfig::new().identity(identity);
                on_tonic(Server::builder().tls_config(tls).unwrap(), incoming)
            }
        };
        Self { address, authority }
    }

    async fn send(&self, bytes: &[u8]) {
        let mut socket = TcpStream::connect(self.address).await.unwrap();
        socket.write_all(bytes).await.unwrap();
        finish(socket).await;
    }

    /// Returns whether the handshake has succeeded.
    async fn send_in_tls(&self, bytes: &[u8]) -> bool {
        let mut socket = TcpStream::connect(self.address).await.unwrap();
        let client = TlsConnector::from(trusting(&[&self.authority.pem()]).unwrap());
        let name = "localhost".try_into().unwrap();
        let handshake = client.connect(name, &mut socket).await;
        let has_succeeded = handshake.is_ok();
        if let Ok(mut stream) = handshake {
            stream.write_all(bytes).await.unwrap();
            finish(stream).await;
        }
        finish(socket).await;
        has_succeeded
    }
}

/// Waits until the server has closed the connection. It runs on the same thread, so it has written its warning then.
async fn finish(mut stream: impl AsyncRead + AsyncWrite + Unpin) {
    // The server resets a connection with unread bytes.
    let _ = stream.shutdown().await;
    let _ = timeout(TOO_LONG, stream.read_to_end(&mut Vec::new()))
        .await
        .unwrap();
}

#[tokio::test]
async fn repeated_http1_requests_cause_one_warning_with_the_peer_and_the_remedy() {
    let warnings = Warnings::record();
    for kind in [Kind::Serve, Kind::Tonic] {
        let port = Port::open(kind);
        for _ in 0..3 {
            port.send(HTTP1).await;
        }
        let line = warnings.one_with("http2_protocol_options");
        assert!(line.contains("peer=127.0.0.1:"), "{line}");
    }
}

#[tokio::test]
async fn http1_inside_of_tls_is_named() {
    let warnings = Warnings::record();
    assert!(Port::open(Kind::ServeWithTls).send_in_tls(HTTP1).await);
    warnings.one_with("sends HTTP/1");
}

#[tokio::test]
async fn tls_to_a_plain_port_is_named() {
    let warnings = Warnings::record();
    for kind in PLAIN {
        assert!(!Port::open(kind).send_in_tls(HTTP2).await);
        warnings.one_with("starts TLS");
    }
}

#[tokio::test]
async fn plain_text_to_a_tls_port_is_named() {
    let warnings = Warnings::record();
    for kind in SECURE {
        for request in [HTTP1, HTTP2] {
            Port::open(kind).send(request).await;
            warnings.one_with("sends plain text");
        }
    }
}

#[tokio::test]
async fn a_proxy_header_is_named_on_each_kind_of_port() {
    let warnings = Warnings::record();
    for kind in PLAIN.into_iter().chain(SECURE) {
        for header in [PROXY_V1, PROXY_V2] {
            Port::open(kind).send(&[header, HTTP2].concat()).await;
            warnings.one_with("PROXY protocol");
        }
    }
}

#[tokio::test]
async fn the_protocols_of_a_port_and_tcp_probes_cause_no_warning() {
    let warnings = Warnings::record();
    for kind in PLAIN {
        let port = Port::open(kind);
        port.send(b"").await;
        port.send(HTTP2).await;
    }
    for kind in SECURE {
        let port = Port::open(kind);
        port.send(b"").await;
        assert!(port.send_in_tls(HTTP2).await);
    }
    Port::open(Kind::TonicWithHttp1).send(HTTP1).await;
    warnings.assert_none();
}
