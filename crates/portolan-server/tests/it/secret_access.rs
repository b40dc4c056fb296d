//! An anonymous client on another machine receives no private key or generic secret.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::ConnectInfo;
use portolan_core::well_known::{CLUSTER, EXTENSION_CONFIG, LISTENER, ROUTE, SECRET, VIRTUAL_HOST};
use portolan_core::{Peer, Resource, Snapshot, TypeUrl};
use portolan_server::{AdmitAll, XdsServer};
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::core::v3::{
    ConfigSource, DataSource, TransportSocket, config_source::ConfigSourceSpecifier,
    data_source::Specifier, transport_socket::ConfigType,
};
use portolan_types::envoy::extensions::transport_sockets::tls::v3::{
    CertificateValidationContext, CommonTlsContext, DownstreamTlsContext, GenericSecret,
    SdsSecretConfig, Secret, TlsCertificate, TlsSessionTicketKeys, UpstreamTlsContext,
    downstream_tls_context::SessionTicketKeysType, secret::Type,
};
use portolan_types::envoy::service::discovery::v3::{DeltaDiscoveryRequest, DiscoveryRequest};
use portolan_types::prost_types::Any;
use prost::Message;
use tokio::time::{Instant, sleep};
use tonic::Code;
use tonic::transport::server::TcpConnectInfo;

use crate::client::{Client, DELTA, SOTW, bodies, clusters, node};
use crate::loopback::server;
use crate::source::TestSource;
use crate::warnings::Warnings;

const SECOND: Duration = Duration::from_secs(1);
const REMOTE: &str = "192.0.2.1:4000";
const KEY: &str = "-----BEGIN PRIVATE KEY-----\nc2VjcmV0\n-----END PRIVATE KEY-----";
const SDS: &str = "/envoy.service.secret.v3.SecretDiscoveryService";

fn inline(text: &str) -> DataSource {
    DataSource {
        specifier: Some(Specifier::InlineString(text.to_owned())),
        ..DataSource::default()
    }
}

fn secret(content: Type) -> Vec<u8> {
    let name = "a".to_owned();
    let r#type = Some(content);
    Secret { name, r#type }.encode_to_vec()
}

pub(crate) fn generic_secret() -> Vec<u8> {
    secret(Type::GenericSecret(GenericSecret {
        secret: Some(inline("hunter2")),
        ..GenericSecret::default()
    }))
}

/// A source with one resource, whose name is `a`.
pub(crate) fn source_with(type_url: &TypeUrl, body: &[u8]) -> TestSource {
    let source = TestSource::default();
    source.publish_of(type_url, &[("a", body)]);
    source
}

async fn open_from(xds: &XdsServer, path: &str, address: &str) -> Client {
    let connection = TcpConnectInfo {
        local_addr: None,
        remote_addr: address.parse::<SocketAddr>().ok(),
    };
    Client::open_with(xds, path, |call| call.extension(connection)).await
}

pub(crate) fn request(id: &str, type_url: &TypeUrl) -> DiscoveryRequest {
    DiscoveryRequest {
        type_url: type_url.to_string(),
        resource_names: vec!["a".to_owned()],
        ..clusters(id)
    }
}

async fn subscriber(xds: &XdsServer, id: &str, address: &str, type_url: &TypeUrl) -> Client {
    let client = open_from(xds, SOTW, address).await;
    client.send(&request(id, type_url));
    client
}

/// Whether the client receives a response. Otherwise its stream must be denied without one.
pub(crate) async fn is_served(mut client: Client) -> bool {
    let Ok(trailers) = client.frame().await.into_trailers() else {
        return true;
    };
    let status = tonic::Status::from_header_map(&trailers).unwrap();
    assert_eq!(status.code(), Code::PermissionDenied, "{status}");
    false
}

fn reasons(xds: &XdsServer) -> Vec<String> {
    let groups = xds.refused_secrets().groups();
    groups.into_iter().map(|group| group.reason).collect()
}

#[tokio::test(start_paused = true)]
async fn each_service_and_variant_refuses_a_secret_to_a_remote_client() {
    let xds = server(&source_with(&SECRET, &generic_secret()));
    let sotw = request("n", &SECRET).encode_to_vec();
    let delta = DeltaDiscoveryRequest {
        node: Some(node("n")),
        type_url: SECRET.to_string(),
        resource_names_subscribe: vec!["a".to_owned()],
        ..DeltaDiscoveryRequest::default()
    };
    let delta = delta.encode_to_vec();
    for (path, request) in [
        (SOTW.to_owned(), &sotw),
        (DELTA.to_owned(), &delta),
        (format!("{SDS}/StreamSecrets"), &sotw),
        (format!("{SDS}/DeltaSecrets"), &delta),
        (format!("{SDS}/FetchSecrets"), &sotw),
    ] {
        for (address, expected) in [(REMOTE, false), ("127.0.0.1:4000", true)] {
            let client = open_from(&xds, &path, address).await;
            client.send_message(request);
            assert_eq!(is_served(client).await, expected, "{path} from {address}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_remote_client_that_resumes_with_its_secret_is_refused() {
    let body = inline(KEY).encode_to_vec();
    for type_url in [SECRET, ROUTE, VIRTUAL_HOST, EXTENSION_CONFIG] {
        let source = source_with(&type_url, &body);
        let xds = server(&source);
        let resource = Resource::builder(type_url.clone(), "a", body.clone());
        let version = resource.build().unwrap().version().to_string();
        let resumption = DeltaDiscoveryRequest {
            initial_resource_versions: [("a".to_owned(), version)].into(),
            node: Some(node("n")),
            type_url: type_url.to_string(),
            resource_names_subscribe: vec!["a".to_owned()],
            ..DeltaDiscoveryRequest::default()
        };
        let client = open_from(&xds, DELTA, REMOTE).await;
        client.send(&resumption);
        assert!(!is_served(client).await, "{type_url}");
        assert!(reasons(&xds)[0].contains(r#" "a" has a private key"#));
        // That turn can have a NACK, so the source must get it.
        let turns = source.state().ended_turns;
        assert_eq!(turns, 1, "{type_url}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_remote_sotw_client_that_resumes_without_a_response_is_refused() {
    let source = source_with(&ROUTE, &inline(KEY).encode_to_vec());
    let builder = XdsServer::builder(Arc::new(source.clone()));
    let xds = builder.with_resend_after_restart(false).build();
    let mut local = subscriber(&xds, "local", "127.0.0.1:1", &ROUTE).await;
    let resumption = DiscoveryRequest {
        version_info: local.response().await.version_info,
        ..request("n", &ROUTE)
    };
    let client = open_from(&xds, SOTW, REMOTE).await;
    client.send(&resumption);
    assert!(!is_served(client).await);
}

/// A cluster whose client certificate is the secret `a`.
fn cluster_with_certificate(source: ConfigSourceSpecifier) -> Vec<u8> {
    let certificate = SdsSecretConfig {
        name: "a".to_owned(),
        sds_config: Some(ConfigSource {
            config_source_specifier: Some(source),
            ..ConfigSource::default()
        }),
    };
    let tls = UpstreamTlsContext {
        common_tls_context: Some(CommonTlsContext {
            tls_certificate_sds_secret_configs: vec![certificate],
            ..CommonTlsContext::default()
        }),
        ..UpstreamTlsContext::default()
    };
    let socket = TransportSocket {
        name: "tls".to_owned(),
        config_type: Some(ConfigType::TypedConfig(portolan_types::Any::pack(&tls))),
    };
    let cluster = Cluster {
        name: "a".to_owned(),
        transport_socket: Some(socket),
        ..Cluster::default()
    };
    cluster.encode_to_vec()
}

fn cluster_and_secret(cluster: &[u8], secret: &[u8]) -> Snapshot {
    let mut builder = Snapshot::builder();
    for (type_url, body) in [(CLUSTER, cluster), (SECRET, secret)] {
        builder
            .insert(Resource::builder(type_url, "a", body.to_vec()))
            .unwrap();
    }
    builder.build()
}

fn clusters_for(agent: &str) -> DiscoveryRequest {
    let mut request = clusters("n");
    request.node.as_mut().unwrap().user_agent_name = agent.to_owned();
    request
}

#[tokio::test(start_paused = true)]
async fn a_remote_envoy_receives_nothing_if_it_would_need_a_secret() {
    let authority = secret(Type::ValidationContext(Default::default()));
    let user = cluster_with_certificate(ConfigSourceSpecifier::Ads(Default::default()));
    let separate = ConfigSourceSpecifier::ApiConfigSource(Default::default());
    let separate = cluster_with_certificate(separate);
    let key = generic_secret();
    let cds = "/envoy.service.cluster.v3.ClusterDiscoveryService/StreamClusters";
    for (case, path, agent, cluster, secret, expected) in [
        ("SotW", SOTW, "envoy", &user[..], &key, false),
        ("delta", DELTA, "envoy", &user[..], &key, false),
        ("public", SOTW, "envoy", &user[..], &authority, true),
        ("unused", SOTW, "envoy", &b""[..], &key, true),
        ("separate SDS", SOTW, "envoy", &separate[..], &key, true),
        ("separate CDS", cds, "envoy", &user[..], &key, true),
        ("no Envoy", SOTW, "script", &user[..], &key, true),
    ] {
        let source = TestSource::default();
        source.publish_snapshot(cluster_and_secret(cluster, secret));
        let client = open_from(&server(&source), path, REMOTE).await;
        let request = clusters_for(agent);
        if path == DELTA {
            client.send(&DeltaDiscoveryRequest {
                node: request.node,
                type_url: request.type_url,
                ..DeltaDiscoveryRequest::default()
            });
        } else {
            client.send(&request);
        }
        assert_eq!(is_served(client).await, expected, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_remote_envoy_does_not_receive_a_cluster_that_gains_a_secret() {
    let source = source_with(&CLUSTER, b"");
    let xds = server(&source);
    let mut client = open_from(&xds, SOTW, REMOTE).await;
    client.send(&clusters_for("envoy"));
    let response = client.response().await;
    client.ack(&response);
    client.assert_quiet().await;

    let cluster = cluster_with_certificate(ConfigSourceSpecifier::Ads(Default::default()));
    source.publish_snapshot(cluster_and_secret(&cluster, &generic_secret()));
    assert!(!is_served(client).await);
    assert!(reasons(&xds)[0].contains(r#"Secret "a" has a private key"#));
}

#[tokio::test(start_paused = true)]
async fn a_client_from_localhost_is_local_only_at_a_loopback_address() {
    let xds = server(&source_with(&SECRET, &generic_secret()));
    for (own_address, expected) in [
        ("127.0.0.2:1", true),
        ("[::ffff:127.0.0.1]:1", true),
        ("192.0.2.1:1", false),
    ] {
        let connection = TcpConnectInfo {
            local_addr: own_address.parse().ok(),
            remote_addr: "127.0.0.1:2".parse().ok(),
        };
        let client = Client::open_with(&xds, SOTW, |call| call.extension(connection)).await;
        client.send(&request("n", &SECRET));
        assert_eq!(is_served(client).await, expected, "{own_address}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_address_from_axum_makes_a_client_local() {
    let xds = server(&source_with(&SECRET, &generic_secret()));
    for (address, expected) in [("127.0.0.1:1", true), (REMOTE, false)] {
        let connection = ConnectInfo(address.parse::<SocketAddr>().unwrap());
        let client = Client::open_with(&xds, SOTW, |call| call.extension(connection)).await;
        client.send(&request("n", &SECRET));
        assert_eq!(is_served(client).await, expected, "{address}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_addresses_of_localhost_are_local() {
    let xds = server(&source_with(&SECRET, &generic_secret()));
    for (address, expected) in [
        ("127.0.0.1:1", true),
        ("127.0.0.6:1", false),
        ("[::1]:1", true),
        ("[::ffff:127.0.0.1]:1", true),
        ("[::ffff:192.0.2.1]:1", false),
        ("[2001:db8::1]:1", false),
        ("unknown", false),
    ] {
        let client = subscriber(&xds, "n", address, &SECRET).await;
        assert_eq!(is_served(client).await, expected, "{address}");
    }
    let without_connection = Client::open(&xds, SOTW).await;
    without_connection.send(&request("n", &SECRET));
    assert!(!is_served(without_connection).await);
}

#[tokio::test(start_paused = true)]
async fn a_certificate_an_identity_or_an_admission_check_gives_access() {
    let builder = || XdsServer::builder(Arc::new(source_with(&SECRET, &generic_secret())));
    let with_certificate = |_: &_| Peer::unknown().with_certificates([bytes::Bytes::new()]);
    for builder in [
        builder().with_admission(AdmitAll),
        builder().with_peer(|_| Peer::unknown().with_identity("proxy")),
        builder().with_peer(with_certificate),
    ] {
        let xds = builder.build();
        assert!(is_served(subscriber(&xds, "n", REMOTE, &SECRET).await).await);
    }
}

#[tokio::test(start_paused = true)]
async fn the_address_from_with_peer_replaces_that_of_a_local_proxy() {
    let xds = XdsServer::builder(Arc::new(source_with(&SECRET, &generic_secret())))
        .with_peer(|_| Peer::unknown().with_address(REMOTE.parse().unwrap()))
        .build();
    assert!(!is_served(subscriber(&xds, "n", "127.0.0.1:1", &SECRET).await).await);
}

#[tokio::test(start_paused = true)]
async fn inline_keys_are_confidential_but_authorities_and_paths_are_public() {
    let certificate = |change: fn(&mut TlsCertificate)| {
        let mut certificate = TlsCertificate {
            certificate_chain: Some(inline("chain")),
            private_key: Some(DataSource {
                specifier: Some(Specifier::Filename("/etc/tls.key".to_owned())),
                ..DataSource::default()
            }),
            ..TlsCertificate::default()
        };
        change(&mut certificate);
        secret(Type::TlsCertificate(certificate))
    };
    let authority = secret(Type::ValidationContext(CertificateValidationContext {
        trusted_ca: Some(inline("authority")),
        ..CertificateValidationContext::default()
    }));
    let named = secret(Type::GenericSecret(GenericSecret {
        secrets: [("name".to_owned(), inline("hunter2"))].into(),
        ..GenericSecret::default()
    }));
    let keys = vec![inline("ticket key")];
    let tickets = TlsSessionTicketKeys { keys };
    let socket = |keys: Option<TlsSessionTicketKeys>| {
        let context = DownstreamTlsContext {
            session_ticket_keys_type: keys.map(SessionTicketKeysType::SessionTicketKeys),
            ..DownstreamTlsContext::default()
        };
        Any::from_msg(&context).unwrap().encode_to_vec()
    };
    let cases = [
        (SECRET, authority, true),
        (SECRET, certificate(|_| {}), true),
        (
            SECRET,
            certificate(|tls| tls.private_key = Some(inline("k"))),
            false,
        ),
        (
            SECRET,
            certificate(|tls| tls.password = Some(inline("p"))),
            false,
        ),
        (
            SECRET,
            certificate(|tls| tls.pkcs12 = Some(inline("p"))),
            false,
        ),
        (
            SECRET,
            secret(Type::SessionTicketKeys(tickets.clone())),
            false,
        ),
        (SECRET, named, false),
        (LISTENER, socket(None), true),
        (LISTENER, socket(Some(tickets)), false),
        (LISTENER, inline(KEY).encode_to_vec(), false),
        (CLUSTER, inline(KEY).encode_to_vec(), false),
    ];
    for (number, (type_url, body, expected)) in cases.into_iter().enumerate() {
        let xds = server(&source_with(&type_url, &body));
        let client = subscriber(&xds, "n", REMOTE, &type_url).await;
        assert_eq!(is_served(client).await, expected, "case {number}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_would_gain_a_key_ends_after_five_seconds_with_the_remedy() {
    let warnings = Warnings::record();
    let source = source_with(&CLUSTER, b"public");
    let xds = server(&source);
    let mut client = open_from(&xds, SOTW, REMOTE).await;
    client.send(&clusters("n"));
    let response = client.response().await;
    assert_eq!(bodies(&response), [b"public"]);
    client.ack(&response);
    client.assert_quiet().await;

    let published = Instant::now();
    source.publish(&[("a", KEY.as_bytes())]);
    let ended = client.ended().await;
    assert_eq!(published.elapsed().as_secs(), 5);
    assert_eq!((ended.code, ended.unread), (Code::PermissionDenied, 0));
    let line = warnings.one_with("client denied");
    for text in [&ended.message, &line, &reasons(&xds)[0]] {
        for part in ["Cluster", "private key", "AdmitAll", "--trust-clients"] {
            assert!(text.contains(part), "{text}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_does_not_wait_for_a_refused_stream() {
    let xds = server(&source_with(&SECRET, &generic_secret()));
    let mut client = subscriber(&xds, "n", REMOTE, &SECRET).await;
    client.pass(SECOND).await;
    let stopped = Instant::now();
    xds.drain();
    assert_eq!(client.ended().await.code, Code::PermissionDenied);
    assert!(stopped.elapsed() < SECOND);
}

#[tokio::test(start_paused = true)]
async fn a_refusal_is_reported_across_reconnects_until_the_node_stops() {
    let xds = server(&source_with(&SECRET, &generic_secret()));
    for _ in 0..3 {
        assert!(!is_served(subscriber(&xds, "n", REMOTE, &SECRET).await).await);
        sleep(30 * SECOND).await;
    }
    assert_eq!(xds.refused_secrets().groups()[0].age.as_secs(), 3 * 35);
    sleep(6 * SECOND).await;
    assert_eq!(reasons(&xds), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_refusal_is_no_longer_reported_after_its_node_disconnects_or_is_admitted() {
    let xds = server(&source_with(&SECRET, &generic_secret()));
    let mut first = subscriber(&xds, "first\n", REMOTE, &SECRET).await;
    first.pass(SECOND).await;
    let mut second = subscriber(&xds, "second", REMOTE, &SECRET).await;
    second.pass(SECOND).await;
    let reason = &reasons(&xds)[0];
    let start = r#"node "first\n" and 1 more get no updates: Secret "a" has"#;
    assert!(reason.starts_with(start), "{reason}");

    drop(first);
    second.ended().await;
    assert!(reasons(&xds)[0].starts_with(r#"node "second" gets no updates"#));
    assert!(is_served(subscriber(&xds, "second", "127.0.0.1:1", &SECRET).await).await);
    assert_eq!(reasons(&xds), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_report_has_a_limited_number_of_nodes() {
    let xds = server(&source_with(&SECRET, &generic_secret()));
    let mut clients = Vec::new();
    for number in 0..1100 {
        let mut client = subscriber(&xds, &number.to_string(), REMOTE, &SECRET).await;
        client.pass(Duration::from_millis(1)).await;
        clients.push(client);
    }
    for client in clients {
        assert!(!is_served(client).await);
    }
    assert!(reasons(&xds)[0].contains(" and 1023 more get "));
}

#[cfg(unix)]
#[tokio::test]
async fn a_client_on_a_unix_socket_is_local() {
    use portolan_server::transport::Incoming;
    use tokio::net::UnixListener;
    use tokio_stream::wrappers::UnixListenerStream;
    use tonic::transport::{Endpoint, Server};

    let directory = tempfile::tempdir().unwrap();
    let [ours, tonics] = ["ours", "tonics"].map(|name| directory.path().join(name));
    let xds = server(&source_with(&SECRET, &generic_secret()));
    let serve = xds.serve(Incoming::bind_unix(&ours).unwrap());
    tokio::spawn(serve.until(std::future::pending::<()>()));
    let incoming = UnixListenerStream::new(UnixListener::bind(&tonics).unwrap());
    let router = Server::builder().add_service(xds.ads());
    tokio::spawn(router.serve_with_incoming(incoming));

    for path in [ours, tonics] {
        let endpoint = Endpoint::from_shared(format!("unix://{}", path.display())).unwrap();
        let client = Client::open_on(endpoint.connect().await.unwrap(), SOTW).await;
        client.send(&request("n", &SECRET));
        assert!(is_served(client).await, "{path:?}");
    }
}
