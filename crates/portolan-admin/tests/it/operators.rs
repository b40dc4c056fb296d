//! Each way to serve the routes admits only operators.

use std::assert_matches;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::extract::ConnectInfo;
use http::{Request, StatusCode};
use portolan_admin::{Admin, Commands, Token};
use portolan_cache::SnapshotCache;
use portolan_core::{NodeId, Peer};
use portolan_harness::{Authority, connect, get_with};
use portolan_server::{XdsServer, XdsServerBuilder};
use portolan_types::envoy::service::status::v3::ClientStatusRequest;
use portolan_types::envoy::service::status::v3::client_status_discovery_service_client::ClientStatusDiscoveryServiceClient;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::Code;
use tonic::body::Body;
use tonic::transport::{Channel, Server};
use tower::ServiceExt as _;

use crate::bed::text;

const TOKEN: &str = "0123456789abcdef";
const REMOTE: &str = "192.0.2.1:4000";
const PATHS: [&str; 6] = [
    "/",
    "/api/v1/fleet",
    "/api/v1/nodes/n",
    "/api/v1/groups",
    "/api/v1/steering",
    "/config_dump?node_id=n",
];

fn admin(configure: impl FnOnce(XdsServerBuilder) -> XdsServerBuilder) -> Admin {
    let (snapshots, reader) = SnapshotCache::new(NodeId::default()).split();
    let xds = configure(XdsServer::builder(Arc::new(reader))).build();
    Admin::new(&xds).with_groups(&snapshots)
}

async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

async fn status(channel: &Channel, path: &str) -> StatusCode {
    let request = Request::get(path).body(Body::empty()).unwrap();
    channel.clone().oneshot(request).await.unwrap().status()
}

/// Whether the client can use the routes. Fails unless all of them agree.
async fn is_admitted(channel: &Channel) -> bool {
    let mut csds = ClientStatusDiscoveryServiceClient::new(channel.clone());
    let all = ClientStatusRequest::default();
    let denial = csds.fetch_client_status(all).await.err();
    let denial = denial.map(|status| status.code());
    assert_matches!(denial, None | Some(Code::PermissionDenied));
    for path in PATHS {
        let status = status(channel, path).await;
        assert_eq!(status == StatusCode::FORBIDDEN, denial.is_some(), "{path}");
    }
    denial.is_none()
}

async fn served(admin: Admin) -> Channel {
    let (listener, address) = listen().await;
    tokio::spawn(admin.serve(listener));
    connect(address).await.unwrap()
}

fn is_local(peer: &Peer) -> bool {
    peer.address().is_some_and(|at| at.ip().is_loopback())
}

#[tokio::test]
async fn serve_denies_all_routes_to_clients_that_are_no_operators() {
    let channel = served(admin(|xds| xds).with_operators(|_| false)).await;
    assert!(!is_admitted(&channel).await);
    let reflection = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
    assert_eq!(status(&channel, reflection).await, StatusCode::FORBIDDEN);
}

#[tokio::test]
async fn the_rule_sees_the_address_on_a_listener_and_on_an_axum_server() {
    for admin in [
        admin(|xds| xds),
        admin(|xds| xds.with_peer(|_| Peer::unknown())),
    ] {
        let admin = admin.with_operators(is_local);
        let (listener, address) = listen().await;
        let routes = admin.routes();
        let service = routes.into_make_service_with_connect_info::<SocketAddr>();
        tokio::spawn(axum::serve(listener, service).into_future());
        assert!(is_admitted(&connect(address).await.unwrap()).await);
        assert!(is_admitted(&served(admin).await).await);
    }
}

#[tokio::test]
async fn a_reverse_proxy_may_pass_its_host_on_only_if_the_page_has_a_token() {
    let token = Token::new("0123456789abcdef").unwrap();
    let commands = Commands::for_token(token.clone());
    for (admin, expected) in [
        (admin(|xds| xds), [403, 403]),
        (admin(|xds| xds).with_commands(commands), [403, 403]),
        (admin(|xds| xds).with_token(token), [401, 200]),
    ] {
        let (listener, address) = listen().await;
        tokio::spawn(admin.serve(listener));
        let headers = [
            ("host", "fleet.example"),
            ("authorization", "Bearer 0123456789abcdef"),
        ];
        for path in ["/", "/page/main.js", "/api/v1/fleet"] {
            let without = get_with(address, path, &headers[..1]).await.unwrap();
            let with = get_with(address, path, &headers).await.unwrap();
            assert_eq!([without.status, with.status], expected, "{path}");
        }
    }
}

#[tokio::test]
async fn serve_admits_local_clients_by_default() {
    let proxy = |_: &_| Peer::unknown().with_identity("proxy");
    for admin in [admin(|xds| xds), admin(|xds| xds.with_peer(proxy))] {
        assert!(is_admitted(&served(admin).await).await);
    }
}

/// The status and the body of each route and of CSDS, for a client with this address and the token.
async fn answers(admin: &Admin, address: Option<&str>) -> Vec<(StatusCode, String)> {
    let request = |path: &str| {
        let mut request = Request::get(path).header("authorization", format!("Bearer {TOKEN}"));
        if let Some(address) = address {
            request = request.extension(ConnectInfo(address.parse::<SocketAddr>().unwrap()));
        }
        request.body(Body::empty()).unwrap()
    };
    let csds = "/envoy.service.status.v3.ClientStatusDiscoveryService/FetchClientStatus";
    let mut answers = Vec::new();
    for path in PATHS.into_iter().chain([csds]) {
        let response = admin.routes().oneshot(request(path)).await.unwrap();
        answers.push((response.status(), text(response).await));
    }
    answers
}

#[tokio::test]
async fn merged_routes_admit_only_localhost_by_default() {
    let admin = admin(|xds| xds);
    for address in ["127.0.0.1:1", "[::1]:1", "[::ffff:127.0.0.1]:1"] {
        for (status, _) in answers(&admin, Some(address)).await {
            assert_ne!(status, StatusCode::FORBIDDEN, "{address}");
        }
    }
    for (address, cause) in [
        (Some(REMOTE), "another machine"),
        (Some("127.0.0.6:1"), "another machine"),
        (None, "into_make_service_with_connect_info"),
    ] {
        for (status, body) in answers(&admin, address).await {
            assert_eq!(status, StatusCode::FORBIDDEN, "{address:?}");
            assert!(
                body.contains(cause) && body.contains("with_token"),
                "{body}"
            );
        }
    }
}

#[tokio::test]
async fn a_token_or_a_rule_admits_a_remote_client() {
    let with_token = admin(|xds| xds).with_token(Token::new(TOKEN).unwrap());
    let is_operator = |peer: &Peer| peer.address() == REMOTE.parse().ok();
    for admin in [with_token, admin(|xds| xds).with_operators(is_operator)] {
        let answers = answers(&admin, Some(REMOTE)).await;
        assert_eq!(answers[1].0, StatusCode::OK);
    }
}

#[tokio::test]
async fn csds_on_a_tonic_server_denies_a_remote_client_by_default() {
    let remote = |_: &_| Peer::unknown().with_address(REMOTE.parse().unwrap());
    for (admin, denial) in [
        (admin(|xds| xds), None),
        (
            admin(|xds| xds.with_peer(remote)),
            Some(Code::PermissionDenied),
        ),
    ] {
        let (listener, address) = listen().await;
        let server = Server::builder().add_service(admin.client_status());
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        let mut csds = ClientStatusDiscoveryServiceClient::new(connect(address).await.unwrap());
        let result = csds
            .fetch_client_status(ClientStatusRequest::default())
            .await;
        assert_eq!(result.err().map(|status| status.code()), denial);
    }
}

#[tokio::test]
async fn serve_on_a_network_address_admits_local_clients_with_a_local_host() {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0)).await.unwrap();
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, listener.local_addr().unwrap().port()));
    tokio::spawn(admin(|xds| xds).serve(listener));
    assert!(is_admitted(&connect(address).await.unwrap()).await);
    let rebound = get_with(address, "/", &[("host", "site.example")]).await;
    assert_eq!(rebound.unwrap().status, 403);
}

/// A tonic server with tonic's TLS, on which certificates are optional.
fn server(authority: &Authority) -> Server {
    let tls = authority.server_tls().client_auth_optional(true);
    Server::builder().tls_config(tls).unwrap()
}

/// Whether a proxy, an operator and a client without a certificate can use the routes.
async fn admitted(admin: Admin) -> Vec<bool> {
    let (authority, (listener, address)) = (Authority::default(), listen().await);
    let server = server(&authority).add_routes(admin.routes().into());
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    let mut admitted = Vec::new();
    for name in [Some("proxy.example"), Some("operator.example"), None] {
        let identity = name.map(|name| authority.issue(&[name]));
        let client = authority.endpoint(address, identity.as_ref());
        admitted.push(is_admitted(&client.connect().await.unwrap()).await);
    }
    admitted
}

#[tokio::test]
async fn the_certificate_of_a_proxy_gets_403_on_a_tonic_server_of_the_user() {
    let by_default = admitted(admin(|xds| xds)).await;
    assert_eq!(by_default, [false, false, true]);
    let is_operator = |peer: &Peer| peer.identity() == Some("operator.example");
    let chosen = admitted(admin(|xds| xds).with_operators(is_operator));
    assert_eq!(chosen.await, [false, true, false]);
}

#[tokio::test]
async fn a_peer_function_that_omits_certificates_admits_no_proxy() {
    let admin = admin(|xds| xds.with_peer(|_| Peer::unknown()));
    assert_eq!(admitted(admin).await, [false, false, true]);
}

#[cfg(unix)]
#[tokio::test]
async fn the_certificate_of_a_proxy_gets_403_on_a_unix_socket() {
    use tokio::net::UnixStream;
    use tokio_stream::StreamExt as _;

    let authority = Authority::default();
    for (name, expected) in [(Some("proxy.example"), false), (None, true)] {
        let (near, far) = UnixStream::pair().unwrap();
        let incoming = tokio_stream::once(std::io::Result::Ok(far)).chain(tokio_stream::pending());
        let server = server(&authority).add_routes(admin(|xds| xds).routes().into());
        tokio::spawn(server.serve_with_incoming(incoming));
        let mut socket = Some(hyper_util::rt::TokioIo::new(near));
        let connector =
            tower::service_fn(move |_| std::future::ready(socket.take().ok_or("closed")));
        let identity = name.map(|name| authority.issue(&[name]));
        let client = authority.endpoint("localhost", identity.as_ref());
        let channel = client.connect_with_connector(connector).await.unwrap();
        assert_eq!(is_admitted(&channel).await, expected);
    }
}

#[tokio::test]
async fn csds_alone_serves_no_other_route_and_keeps_both_checks() {
    let token = Token::new("0123456789abcdef").unwrap();
    let plain = admin(|builder| builder);
    for (admin, has_token, denial) in [
        (plain.clone().with_operators(is_local), false, None),
        (
            plain.clone().with_operators(|_| false),
            false,
            Some(Code::PermissionDenied),
        ),
        (plain.clone().with_token(token.clone()), true, None),
        (
            plain.with_token(token.clone()),
            false,
            Some(Code::Unauthenticated),
        ),
    ] {
        let (listener, address) = listen().await;
        let server = Server::builder().add_service(admin.client_status());
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        let channel = connect(address).await.unwrap();

        let mut request = tonic::Request::new(ClientStatusRequest::default());
        if has_token {
            let value = token.authorization().to_str().unwrap().parse().unwrap();
            request.metadata_mut().insert("authorization", value);
        }
        let mut csds = ClientStatusDiscoveryServiceClient::new(channel.clone());
        let error = csds.fetch_client_status(request).await.err();
        assert_eq!(error.map(|status| status.code()), denial);
        for path in PATHS {
            let request = Request::get(path).body(Body::empty()).unwrap();
            let response = channel.clone().oneshot(request).await.unwrap();
            let status = tonic::Status::from_header_map(response.headers()).unwrap();
            assert_eq!(status.code(), Code::Unimplemented, "{path}");
        }
    }
}
