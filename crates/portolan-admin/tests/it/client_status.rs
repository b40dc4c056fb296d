use portolan_core::well_known::CLUSTER;
use portolan_resources::{TypedResource as _, build};
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::service::status::v3::client_status_discovery_service_client::ClientStatusDiscoveryServiceClient;
use portolan_types::envoy::service::status::v3::{ClientStatusRequest, ConfigStatus};
use portolan_types::envoy::r#type::matcher::v3::string_matcher::MatchPattern;
use portolan_types::envoy::r#type::matcher::v3::{NodeMatcher, StringMatcher};
use tonic::Code;

use crate::bed::{Bed, connect};

fn by_id(pattern: MatchPattern) -> ClientStatusRequest {
    let node_id = StringMatcher {
        match_pattern: Some(pattern),
        ..StringMatcher::default()
    };
    ClientStatusRequest {
        node_matchers: vec![NodeMatcher {
            node_id: Some(node_id),
            ..NodeMatcher::default()
        }],
        ..ClientStatusRequest::default()
    }
}

#[tokio::test]
async fn csds_has_one_configuration_per_node_with_its_error() {
    let bed = Bed::new();
    bed.publish("edge", [build::eds_cluster("a").to_resource()]);
    let mut clients = Vec::new();
    for (id, error) in [("edge-1", None), ("edge-2", Some("invalid"))] {
        let mut client = connect(&bed.xds, id, "edge").await;
        client.subscribe(&CLUSTER, &["*"]);
        let response = client.next().await.unwrap();
        client.answer(&response, error);
        clients.push(client);
        let state = error.map_or("latest", |_| "nacking");
        let path = format!("/api/v1/nodes/{id}");
        bed.json_when(&path, |node| node["state"] == state).await;
    }
    let mut csds = ClientStatusDiscoveryServiceClient::new(bed.local_routes());
    let all = csds
        .fetch_client_status(ClientStatusRequest::default())
        .await;
    let all = all.unwrap().into_inner().config;
    let scopes: Vec<_> = all.iter().map(|config| &*config.client_scope).collect();
    assert_eq!(scopes, ["edge-1", "edge-2"]);
    let [accepted, nacked] = [&all[0], &all[1]].map(|config| &config.generic_xds_configs[0]);
    assert_eq!(accepted.config_status(), ConfigStatus::Synced);
    let cluster = accepted
        .xds_config
        .as_ref()
        .unwrap()
        .unpack::<Cluster>()
        .unwrap();
    assert_eq!(cluster, build::eds_cluster("a"));
    assert_eq!(nacked.config_status(), ConfigStatus::Error);
    assert_eq!(nacked.error_state.as_ref().unwrap().details, "invalid");

    let one = by_id(MatchPattern::Suffix("-2".to_owned()));
    let one = csds
        .fetch_client_status(one)
        .await
        .unwrap()
        .into_inner()
        .config;
    assert_eq!(one.len(), 1);
    let unknown = csds.fetch_client_status(by_id(MatchPattern::SafeRegex(Default::default())));
    assert_eq!(unknown.await.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn csds_refuses_too_many_resources_also_without_their_contents() {
    let bed = Bed::new();
    let clusters = (0..10_001).map(|at| build::eds_cluster(format!("c{at}")).to_resource());
    bed.publish("edge", clusters);
    let mut clients = Vec::new();
    for number in 0..50 {
        let mut client = connect(&bed.xds, &format!("edge-{number}"), "edge").await;
        client.subscribe(&CLUSTER, &["*"]);
        client.accept().await.unwrap();
        clients.push(client);
    }
    let mut csds = ClientStatusDiscoveryServiceClient::new(bed.local_routes());
    let without_contents = |request| ClientStatusRequest {
        exclude_resource_contents: true,
        ..request
    };
    let all = without_contents(ClientStatusRequest::default());
    let refusal = csds.fetch_client_status(all).await.unwrap_err();
    assert_eq!(refusal.code(), Code::ResourceExhausted, "{refusal}");

    let one = without_contents(by_id(MatchPattern::Exact("edge-7".to_owned())));
    let one = csds.fetch_client_status(one).await.unwrap().into_inner();
    assert_eq!(one.config[0].generic_xds_configs.len(), 10_001);
}
