//! Mutual TLS and the identity of clients.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use portolan_core::Peer;
use portolan_core::well_known::CLUSTER;
use portolan_harness::{Authority, Sotw, TestError};
use portolan_server::transport::Incoming;
use portolan_server::{Callbacks, StreamInfo, XdsServer, XdsServerBuilder};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Endpoint, Error, ServerTlsConfig};
use tonic::{Code, Status};

use crate::client::bodies;
use crate::loopback::TOO_LONG;
use crate::own_node_only::OwnNodeOnly;
use crate::source::TestSource;

/// The peers that opened streams.
#[derive(Debug, Default)]
struct Peers(Mutex<Vec<Peer>>);

impl Callbacks for Peers {
    fn stream_opened(&self, stream: &StreamInfo) {
        self.0.lock().unwrap().push(stream.peer().clone());
    }
}

fn builder() -> XdsServerBuilder {
    XdsServer::builder(Arc::new(TestSource::with_clusters(&[("a", b"1")])))
}

fn serve(xds: &XdsServer, tls: ServerTlsConfig) -> (SocketAddr, JoinHandle<Result<(), Error>>) {
    let incoming = Incoming::bind("127.0.0.1:0").unwrap();
    let address = incoming.local_addr().unwrap();
    let transport = xds.transport().tls_config(tls).unwrap();
    let serve = xds.serve(incoming).with_transport(transport);
    (
        address,
        tokio::spawn(serve.until(std::future::pending::<()>())),
    )
}

/// Connects as this node, and returns the bodies of the first response.
pub(crate) async fn first(server: Endpoint, node: &str) -> Result<Vec<Vec<u8>>, TestError> {
    let channel = timeout(TOO_LONG, server.connect()).await.unwrap()?;
    let response = Sotw::open(channel, node, &[CLUSTER]).await?.next().await?;
    Ok(bodies(&response).into_iter().map(<[u8]>::to_vec).collect())
}

async fn assert_known(peers: &Peers, authority: &Authority, address: SocketAddr) {
    let web = authority.issue(&["web.example"]);
    let server = authority.endpoint(address, Some(&web));
    assert_eq!(first(server, "n").await.unwrap(), [b"1"]);
    let peer = peers.0.lock().unwrap().pop().unwrap();
    assert_eq!(peer.certificates(), [web.der().0.to_vec()]);
    assert_eq!(peer.identity(), Some("web.example"));
    assert!(peer.address().unwrap().ip().is_loopback());
}

#[tokio::test]
async fn the_certificates_of_a_peer_are_those_of_its_connection() {
    let authority = Authority::default();
    let peers = Arc::new(Peers::default());
    let xds = builder().with_callbacks(peers.clone()).build();
    let (address, server) = serve(&xds, authority.server_tls());
    assert_known(&peers, &authority, address).await;
    server.abort();

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let of_tonic = tonic::transport::Server::builder()
        .tls_config(authority.server_tls())
        .unwrap()
        .add_routes(xds.routes())
        .serve_with_incoming(TcpIncoming::from(listener));
    let server = tokio::spawn(of_tonic);
    assert_known(&peers, &authority, address).await;
    server.abort();
}

#[tokio::test]
async fn a_client_without_a_certificate_cannot_open_a_stream() {
    let (authority, other_authority) = (Authority::default(), Authority::default());
    let peers = Arc::new(Peers::default());
    let xds = builder().with_callbacks(peers.clone()).build();
    let (address, server) = serve(&xds, authority.server_tls());
    let forged = other_authority.issue(&["web.example"]);
    for identity in [None, Some(&forged)] {
        first(authority.endpoint(address, identity), "n")
            .await
            .unwrap_err();
    }
    assert!(peers.0.lock().unwrap().is_empty());
    server.abort();
}

#[tokio::test]
async fn a_peer_has_no_certificates_if_the_server_does_not_request_them() {
    let authority = Authority::default();
    let peers = Arc::new(Peers::default());
    let xds = builder().with_callbacks(peers.clone()).build();
    let tls = ServerTlsConfig::new().identity(authority.issue(&["localhost"]).for_tonic());
    let (address, server) = serve(&xds, tls);
    first(authority.endpoint(address, None), "n").await.unwrap();
    let peer = peers.0.lock().unwrap().pop().unwrap();
    assert!(peer.certificates().is_empty());
    assert!(peer.address().unwrap().ip().is_loopback());
    server.abort();
}

#[tokio::test]
async fn the_documented_admission_accepts_only_the_node_id_in_the_certificate() {
    let authority = Authority::default();
    let xds = builder().with_admission(OwnNodeOnly).build();
    let tls = authority.server_tls().client_auth_optional(true);
    let (address, server) = serve(&xds, tls);
    for (certificate, node, denied) in [
        (Some("a.example"), "a.example", None),
        (
            Some("b.example"),
            "a.example",
            Some("the certificate belongs to b.example, not to this node id"),
        ),
        (None, "a.example", Some("the client has no certificate")),
    ] {
        let identity = certificate.map(|name| authority.issue(&[name]));
        let endpoint = authority.endpoint(address, identity.as_ref());
        match (first(endpoint, node).await, denied) {
            (Ok(bodies), None) => assert_eq!(bodies, [b"1"]),
            (Err(error), Some(reason)) => {
                let status = error.downcast::<Status>().unwrap();
                assert_eq!(status.code(), Code::PermissionDenied);
                assert_eq!(status.message(), reason);
            }
            (result, _) => panic!("{certificate:?}: {result:?}"),
        }
    }
    server.abort();
}
