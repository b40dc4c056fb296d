//! Private keys must not appear in any response.

use portolan_core::well_known::{CLUSTER, LISTENER, SECRET};
use portolan_resources::{TypedResource as _, build};
use portolan_types::Any;
use portolan_types::envoy::config::core::v3::TransportSocket;
use portolan_types::envoy::config::core::v3::transport_socket::ConfigType;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::{
    CommonTlsContext, UpstreamTlsContext, secret,
};
use portolan_types::envoy::service::status::v3::ClientStatusRequest;
use portolan_types::envoy::service::status::v3::client_status_discovery_service_client::ClientStatusDiscoveryServiceClient;
use prost::Message as _;

use crate::bed::{Bed, connect, text};

const KEY: &str = "PRIVATE-KEY";
/// In the JSON format, bytes are encoded in Base64.
const ENCODED_KEY: &str = "UFJJVkFURS1LRVk=";
const REDACTED: &str = "W3JlZGFjdGVkXQ==";

#[tokio::test]
async fn no_response_has_a_private_key() {
    let bed = Bed::new();
    let secret = |chain: &str| build::tls_certificate("cert", chain.to_owned(), KEY);
    let publish = |chain: &str| {
        let Some(secret::Type::TlsCertificate(certificate)) = secret(chain).r#type else {
            panic!("not a certificate");
        };
        let mut cluster = build::eds_cluster("c");
        cluster.transport_socket = Some(TransportSocket {
            name: "tls".to_owned(),
            config_type: Some(ConfigType::TypedConfig(Any::pack(&UpstreamTlsContext {
                common_tls_context: Some(CommonTlsContext {
                    tls_certificates: vec![certificate],
                    ..CommonTlsContext::default()
                }),
                ..UpstreamTlsContext::default()
            }))),
        });
        bed.publish("edge", [secret(chain).to_resource(), cluster.to_resource()]);
    };
    publish("first");
    let mut client = connect(&bed.xds, "n", "edge").await;
    for type_url in [CLUSTER, SECRET, LISTENER] {
        client.subscribe(&type_url, &["*"]);
    }
    client.next().await.unwrap();
    client.next().await.unwrap();
    publish("second");
    for path in [
        "/api/v1/fleet",
        "/api/v1/nodes/n",
        "/api/v1/groups",
        "/api/v1/groups/edge",
        "/api/v1/groups/edge/diff?from=1&to=2",
        "/config_dump?node_id=n",
    ] {
        let response = bed.get(path).await;
        assert!(response.status().is_success(), "{path}");
        let response = text(response).await;
        let shows_key = response.contains(KEY) || response.contains(ENCODED_KEY);
        assert!(!shows_key, "{path}: {response}");
        let has_contents = path.contains("diff") || path.contains("dump");
        assert_eq!(
            response.contains(REDACTED),
            has_contents,
            "{path}: {response}"
        );
    }
    let mut csds = ClientStatusDiscoveryServiceClient::new(bed.local_routes());
    let all = csds
        .fetch_client_status(ClientStatusRequest::default())
        .await;
    let all = all.unwrap().into_inner().encode_to_vec();
    let contains = |text: &str| all.windows(text.len()).any(|part| part == text.as_bytes());
    assert!(contains("[redacted]") && !contains(KEY));
}

#[tokio::test]
async fn a_key_that_a_nack_quotes_is_not_shown() {
    let bed = Bed::new();
    bed.publish("edge", [build::eds_cluster("c").to_resource()]);
    let mut client = connect(&bed.xds, "n", "edge").await;
    client.subscribe(&CLUSTER, &["*"]);
    let response = client.next().await.unwrap();
    let pem = format!("-----BEGIN PRIVATE KEY-----\n{KEY}\n-----END PRIVATE KEY-----");
    let error = format!("invalid: {pem:?} in cluster c");
    client.nack(&response, &error);
    let has_nack = |node: &serde_json::Value| node.to_string().contains("in cluster c");
    let node = bed.json_when("/api/v1/nodes/n", has_nack).await.to_string();
    assert!(node.contains("[redacted]") && !node.contains(KEY), "{node}");
}

/// The server of the bed is no part of a `ControlPlane`. The NACK arrives after a later publication has replaced the secret.
#[tokio::test(start_paused = true)]
async fn the_status_has_a_nack_without_the_value_that_it_quotes() {
    let bed = Bed::new();
    let secret =
        |key: &str| [build::tls_certificate("cert", "chain", key.to_owned()).to_resource()];
    bed.publish("edge", secret(KEY));
    let mut client = connect(&bed.xds, "n", "edge").await;
    client.subscribe(&SECRET, &["cert"]);
    let first = client.next().await.unwrap();
    bed.publish("edge", secret("another key"));
    client.nack(&first, &format!("cannot load '{KEY}'"));
    let quoted = "cannot load '[redacted]'";
    let has_nack = |node: &serde_json::Value| node.to_string().contains(quoted);
    let node = bed.json_when("/api/v1/nodes/n", has_nack).await;
    assert!(!node.to_string().contains(KEY), "{node}");
}
