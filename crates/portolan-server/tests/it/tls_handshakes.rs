//! Protocols, resumption, refused certificates and log lines of the server's own TLS.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use portolan_harness::Authority;
use portolan_server::XdsServer;
use portolan_server::transport::{Incoming, Serve, TlsFiles};
use rcgen::{CertificateParams, SanType, date_time_ymd};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{ClientConfig, HandshakeKind, RootCertStore, SupportedProtocolVersion};

use crate::loopback::TOO_LONG;
use crate::source::TestSource;
use crate::warnings::Warnings;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// A server that requires client certificates.
struct Server {
    authority: Authority,
    address: SocketAddr,
    xds: XdsServer,
}

impl Server {
    fn start(configure: impl FnOnce(Serve, &XdsServer) -> Serve) -> Self {
        Self::start_with(CertificateParams::default(), configure)
    }

    fn start_with(
        authority: CertificateParams,
        configure: impl FnOnce(Serve, &XdsServer) -> Serve,
    ) -> Self {
        let authority = Authority::with(authority);
        let [certificate, key] = authority.issue_files("localhost");
        let tls = TlsFiles::new(certificate, key).with_client_ca(authority.file());
        let incoming = Incoming::bind("127.0.0.1:0").unwrap();
        let address = incoming.local_addr().unwrap();
        let xds = XdsServer::builder(Arc::new(TestSource::default())).build();
        let serve = configure(xds.serve(incoming).with_tls(tls.load().unwrap()), &xds);
        tokio::spawn(serve.until(std::future::pending::<()>()));
        Self {
            authority,
            address,
            xds,
        }
    }

    /// A client that resumes its sessions if the server allows it.
    fn client(
        &self,
        version: &'static SupportedProtocolVersion,
        protocol: &str,
        certificate: &CertificateParams,
    ) -> TlsConnector {
        let mut roots = RootCertStore::empty();
        roots.add(self.authority.der()).unwrap();
        let (certificate, key) = self.authority.issue_with(certificate).der();
        let mut config =
            ClientConfig::builder_with_provider(portolan_harness::ring_provider().into())
                .with_protocol_versions(&[version])
                .unwrap()
                .with_root_certificates(roots)
                .with_client_auth_cert(vec![certificate], key)
                .unwrap();
        config.alpn_protocols = vec![protocol.into()];
        Arc::new(config).into()
    }

    /// Sends `request` on a new connection, and waits for the first byte of the response.
    async fn exchange(
        &self,
        client: &TlsConnector,
        request: &[u8],
    ) -> io::Result<(u8, TlsStream<TcpStream>)> {
        let exchange = async {
            let stream = TcpStream::connect(self.address).await?;
            let mut stream = client
                .connect("localhost".try_into().unwrap(), stream)
                .await?;
            stream.write_all(request).await?;
            Ok((stream.read_u8().await?, stream))
        };
        timeout(TOO_LONG, exchange).await.unwrap()
    }

    /// Returns when the server has noted the failure of a handshake, because it closes the connection afterwards.
    async fn fail_handshake(&self, client: &TlsConnector) {
        let mut socket = TcpStream::connect(self.address).await.unwrap();
        let name = "localhost".try_into().unwrap();
        // In TLS 1.3, the client finishes before the server has checked its certificate.
        drop(client.connect(name, &mut socket).await);
        let mut rest = Vec::new();
        let _ = timeout(TOO_LONG, socket.read_to_end(&mut rest))
            .await
            .unwrap();
    }
}

/// A resumed session would skip the check of the certificate, and so outlive it.
#[tokio::test]
async fn each_connection_with_a_client_certificate_has_a_full_handshake() {
    let server = Server::start(|serve, _| serve);
    for version in [&TLS12, &TLS13] {
        let client = server.client(version, "h2", &CertificateParams::default());
        for _ in 0..2 {
            let (_, stream) = server.exchange(&client, PREFACE).await.unwrap();
            assert_eq!(
                stream.get_ref().1.handshake_kind(),
                Some(HandshakeKind::Full)
            );
        }
    }
}

#[tokio::test]
async fn http1_is_negotiated_if_the_transport_may_serve_it() {
    let request = b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n";
    let server =
        Server::start(|serve, xds| serve.with_transport(xds.transport().accept_http1(true)));
    let client = server.client(&TLS13, "http/1.1", &CertificateParams::default());
    assert_eq!(server.exchange(&client, request).await.unwrap().0, b'H');

    let server = Server::start(|serve, _| serve);
    let client = server.client(&TLS13, "http/1.1", &CertificateParams::default());
    let error = server.exchange(&client, request).await.unwrap_err();
    assert!(
        error.to_string().contains("NoApplicationProtocol"),
        "{error}"
    );
}

/// The documentation states this limit of rustls. The test fails when the limit ends.
#[tokio::test]
async fn a_uri_under_a_name_constraint_is_refused() {
    let permitted = [
        &[0x30, 17, 0xa0, 15, 0x30, 13, 0x86, 11][..],
        b"example.org",
    ]
    .concat();
    let constraint = rcgen::CustomExtension::from_oid_content(&[2, 5, 29, 30], permitted);
    for (extensions, is_accepted) in [(vec![], true), (vec![constraint], false)] {
        let mut authority = CertificateParams::default();
        authority.custom_extensions = extensions;
        let server = Server::start_with(authority, |serve, _| serve);
        let mut certificate = CertificateParams::default();
        certificate.subject_alt_names =
            vec![SanType::URI("spiffe://example.org/web".try_into().unwrap())];
        let client = server.client(&TLS13, "h2", &certificate);
        assert_eq!(server.exchange(&client, PREFACE).await.is_ok(), is_accepted);
    }
}

#[tokio::test]
async fn a_failed_handshake_is_one_warning_with_the_peer_and_the_cause() {
    let warnings = Warnings::record();
    let server = Server::start(|serve, _| serve);
    let mut expired = CertificateParams::default();
    expired.not_after = date_time_ymd(2000, 1, 1);
    let expired = server.client(&TLS13, "h2", &expired);
    for _ in 0..3 {
        let mut health_check = TcpStream::connect(server.address).await.unwrap();
        health_check.shutdown().await.unwrap();
        // The server closes a connection after it has logged the failure.
        let _ = health_check.read_to_end(&mut Vec::new()).await;
        server.exchange(&expired, PREFACE).await.unwrap_err();
    }
    let valid = server.client(&TLS13, "h2", &CertificateParams::default());
    server.exchange(&valid, PREFACE).await.unwrap();
    let warnings = warnings.take();
    let [line] = &warnings[..] else {
        panic!("{warnings:?}");
    };
    for part in ["TLS handshake failed", "peer=127.0.0.1:", "expired"] {
        assert!(line.contains(part), "{line}");
    }
}

#[tokio::test]
async fn the_warning_for_a_client_that_offers_only_http1_has_the_remedy() {
    let warnings = Warnings::record();
    let server = Server::start(|serve, _| serve);
    let client = server.client(&TLS13, "http/1.1", &CertificateParams::default());
    let mut socket = TcpStream::connect(server.address).await.unwrap();
    let name = "localhost".try_into().unwrap();
    client.connect(name, &mut socket).await.unwrap_err();
    // The server closes a connection after it has logged the failure.
    let _ = socket.read_to_end(&mut Vec::new()).await;
    warnings.one_with("http2_protocol_options");
}

#[tokio::test]
async fn only_a_handshake_with_an_expired_certificate_is_recorded_and_only_for_a_while() {
    let server = Server::start(|serve, _| serve);
    let mut too_early = CertificateParams::default();
    too_early.not_before = date_time_ymd(4000, 1, 1);
    server
        .fail_handshake(&server.client(&TLS13, "h2", &too_early))
        .await;
    assert_eq!(server.xds.expired_handshakes_since(), None);

    let mut expired = CertificateParams::default();
    expired.not_after = date_time_ymd(2000, 1, 1);
    server
        .fail_handshake(&server.client(&TLS13, "h2", &expired))
        .await;
    let first = server.xds.expired_handshakes_since();
    assert!(first.is_some());
    server
        .fail_handshake(&server.client(&TLS12, "h2", &expired))
        .await;
    assert_eq!(server.xds.expired_handshakes_since(), first);

    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(150)).await;
    assert_eq!(server.xds.expired_handshakes_since(), None);
}

#[tokio::test]
async fn the_alert_of_a_client_for_an_expired_certificate_is_recorded() {
    /// A fatal alert `certificate_expired`, as a record of TLS.
    const ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 45];
    let server = Server::start(|serve, _| serve);
    let mut socket = TcpStream::connect(server.address).await.unwrap();
    socket.write_all(&ALERT).await.unwrap();
    let _ = socket.read_to_end(&mut Vec::new()).await;
    assert!(server.xds.expired_handshakes_since().is_some());
}
