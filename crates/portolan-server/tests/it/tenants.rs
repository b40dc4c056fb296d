//! Clients with different identities on one server, with mutual TLS. No client may receive the resources of another.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Waker;

use portolan_core::{
    Announced, Node, Peer, Resource, Snapshot, Source, StreamError, TypeUrl, View, well_known,
};
use portolan_harness::Authority;
use portolan_server::transport::Incoming;
use portolan_server::{Method, XdsServer, reflection};
use tokio::task::JoinHandle;
use tonic::Code;
use tonic::transport::{Channel, Error};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;

use crate::client::Client;
use crate::own_node_only::OwnNodeOnly;
use crate::schema::{MethodPath, methods};
use crate::services::next;
use crate::source::TestSource;

const TENANTS: [&str; 2] = ["a.example", "b.example"];

/// A source with resources for each node. Their bodies are the node's id.
#[derive(Debug)]
struct PerNode(BTreeMap<&'static str, TestSource>);

impl PerNode {
    fn new() -> Self {
        Self(TENANTS.map(|id| (id, resources_of(id))).into())
    }
}

/// One resource of each type.
fn resources_of(id: &str) -> TestSource {
    let mut snapshot = Snapshot::builder();
    for type_url in types() {
        let resource = Resource::builder(type_url, "r", id.as_bytes().to_vec());
        snapshot.insert(resource).unwrap();
    }
    let source = TestSource::default();
    source.publish_snapshot(snapshot.build());
    source
}

fn types() -> BTreeSet<TypeUrl> {
    let types = methods().iter();
    types.filter_map(|method| method.type_url.clone()).collect()
}

impl Source for PerNode {
    fn open(
        &self,
        node: &Arc<Node>,
        peer: &Peer,
        waker: Waker,
    ) -> Result<Box<dyn View>, StreamError> {
        self.0[node.id()].open(node, peer, waker)
    }

    fn announce(&self, _: usize) -> Announced {
        Announced::All
    }

    fn register_announcer(&self, _: Waker) {}
}

/// A server with all services, and a connection of each tenant.
struct Bed {
    channels: [Channel; 2],
    server: JoinHandle<Result<(), Error>>,
}

impl Bed {
    async fn start() -> Self {
        let authority = Authority::default();
        let xds = XdsServer::builder(Arc::new(PerNode::new()))
            .with_admission(OwnNodeOnly)
            .build();
        let incoming = Incoming::bind("127.0.0.1:0").unwrap();
        let address = incoming.local_addr().unwrap();
        let routes = xds.routes().add_service(xds.health());
        let routes = routes.add_service(reflection().build_v1().unwrap());
        let mut transport = xds.transport().tls_config(authority.server_tls()).unwrap();
        let server = transport.add_routes(routes).serve_with_incoming(incoming);
        let server = tokio::spawn(server);
        let connect = async |id: &str| {
            let endpoint = authority.endpoint(address, Some(&authority.issue(&[id])));
            endpoint.connect().await.unwrap()
        };
        let channels = [connect(TENANTS[0]).await, connect(TENANTS[1]).await];
        Self { channels, server }
    }
}

impl Drop for Bed {
    fn drop(&mut self) {
        self.server.abort();
    }
}

/// Calls a method with a node id.
async fn call(channel: &Channel, method: &MethodPath, id: &str) -> Client {
    let mut client = Client::open_on(channel.clone(), &method.path).await;
    method.send_as(id, &client, type_of(method).as_str(), "r");
    if method.method == Method::Fetch {
        client.half_close();
    }
    client
}

fn type_of(method: &MethodPath) -> TypeUrl {
    method.type_url.clone().unwrap_or(well_known::SECRET)
}

#[tokio::test]
async fn no_method_returns_resources_of_another_tenant() {
    let bed = Bed::start().await;
    for method in methods() {
        for (channel, own) in bed.channels.iter().zip(TENANTS) {
            for id in TENANTS {
                let mut client = call(channel, method, id).await;
                if id == own {
                    let (_, bodies, _) = next(&mut client, method.variant()).await;
                    assert_eq!(bodies, [own], "{}", method.path);
                } else {
                    let ended = client.ended().await;
                    let denied = (ended.code, ended.unread);
                    assert_eq!(denied, (Code::PermissionDenied, 0), "{}", method.path);
                }
            }
        }
    }
}

#[tokio::test]
async fn another_node_id_in_a_later_request_has_no_effect() {
    let bed = Bed::start().await;
    let [own, other] = TENANTS;
    for method in methods().iter().filter(|method| method.type_url.is_none()) {
        let mut client = call(&bed.channels[0], method, own).await;
        assert_eq!(next(&mut client, method.variant()).await.1, [own]);
        method.send_as(other, &client, well_known::ENDPOINT.as_str(), "r");
        assert_eq!(next(&mut client, method.variant()).await.1, [own]);
    }
}

#[tokio::test]
async fn the_health_and_reflection_services_return_nothing_of_a_tenant() {
    let bed = Bed::start().await;
    let list = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    for channel in &bed.channels {
        let mut health = HealthClient::new(channel.clone());
        let health = health.check(HealthCheckRequest::default()).await.unwrap();
        let mut reflection = ServerReflectionClient::new(channel.clone());
        let services = reflection.server_reflection_info(tokio_stream::iter([list.clone()]));
        let services = services
            .await
            .unwrap()
            .into_inner()
            .message()
            .await
            .unwrap();
        for response in [format!("{health:?}"), format!("{services:?}")] {
            let names_tenant = TENANTS.iter().any(|id| response.contains(id));
            assert!(!names_tenant, "{response}");
        }
    }
}
