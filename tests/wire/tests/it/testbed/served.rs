use portolan_tests::{Delta, Sotw};
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use portolan_types::envoy::config::listener::v3::Listener;
use portolan_types::envoy::config::route::v3::RouteConfiguration;
use portolan_types::envoy::service::cluster::v3::cluster_discovery_service_client::ClusterDiscoveryServiceClient;
use portolan_types::envoy::service::discovery::v3::{DeltaDiscoveryRequest, DiscoveryRequest};
use portolan_types::envoy::service::endpoint::v3::endpoint_discovery_service_client::EndpointDiscoveryServiceClient;
use portolan_types::envoy::service::listener::v3::listener_discovery_service_client::ListenerDiscoveryServiceClient;
use portolan_types::envoy::service::route::v3::route_discovery_service_client::RouteDiscoveryServiceClient;
use portolan_types::prost::Name;

use crate::testbed::client::{
    CDS, Change, EDS, LDS, NODE, RDS, SDS, TYPES, change, connect, full, open, request, start,
    state,
};
use crate::testbed::generated::ClearStateRequest;

#[tokio::test]
async fn encoded_resources_of_any_type_are_served_unchanged() {
    let (testbed, _adapter) = start().await;
    // The fields are out of order, and one is not in the schema.
    let cluster = b"\xfa\xff\x01\x01x\x0a\x01a";
    let line = format!(
        "give {NODE} v1 CDS=a=faff0101780A0161 {}=b=0a0162",
        SDS.url()
    );
    assert_eq!(testbed.answer(&line).line(), "ok");
    let mut client: Sotw = open(testbed.xds_address()).await;
    for (of, name, body) in [(CDS, "a", &cluster[..]), (SDS, "b", b"\x0a\x01b")] {
        client.subscribe(&of.type_url(), &[name]);
        let response = client.next().await.unwrap();
        assert_eq!(response.version_info, "v1");
        assert_eq!(response.resources.len(), 1);
        assert_eq!(&response.resources[0].value[..], body);
    }
    testbed.stop().await.unwrap();
}

#[tokio::test]
async fn a_delta_client_is_sent_only_what_changed() {
    let (testbed, mut adapter) = start().await;
    for of in TYPES {
        let resources = ["A", "B", "C"].map(|name| of.named(name));
        adapter.set_state(state("1", resources)).await.unwrap();
        let mut client: Delta = open(testbed.xds_address()).await;
        client.subscribe(&of.type_url(), &["A", "B", "C", "D"]);
        // B and C are sent too. D does not exist, which is reported for some types.
        let first = change(&mut client, of).await;
        assert_eq!((first.version.as_str(), first.resources.len()), ("1", 3));

        let updated = adapter
            .update_resource(request(of, "A", "2"))
            .await
            .unwrap();
        assert!(updated.into_inner().success);
        assert_eq!(change(&mut client, of).await, Change::new("2", &["A"], &[]));

        let added = adapter.add_resource(request(of, "D", "2")).await.unwrap();
        assert!(added.into_inner().success);
        assert_eq!(change(&mut client, of).await, Change::new("2", &["D"], &[]));

        let removed = adapter
            .remove_resource(request(of, "B", "3"))
            .await
            .unwrap();
        assert!(removed.into_inner().success);
        assert_eq!(change(&mut client, of).await, Change::new("3", &[], &["B"]));

        adapter.add_resource(request(of, "B", "3")).await.unwrap();
        assert_eq!(change(&mut client, of).await, Change::new("3", &["B"], &[]));
    }
    testbed.stop().await.unwrap();
}

#[tokio::test]
async fn a_sotw_client_is_sent_all_resources_of_full_state_types_and_changes_of_others() {
    let (testbed, mut adapter) = start().await;
    for of in TYPES {
        let resources = ["A", "B", "C"].map(|name| of.named(name));
        adapter.set_state(state("1", resources)).await.unwrap();
        let mut client: Sotw = open(testbed.xds_address()).await;
        let names = ["A", "B", "D"];
        client.subscribe(&of.type_url(), &names);
        let expect = |version: &str, names: &[&str]| {
            let names: Vec<_> = names.iter().map(|&name| name.to_owned()).collect();
            (version.to_owned(), names)
        };
        assert_eq!(full(&mut client, of).await, expect("1", &["A", "B"]));

        // Listeners and clusters are full-state types; of the others only changes are sent.
        let is_full = ["LDS", "CDS"].contains(&of.service);
        adapter
            .update_resource(request(of, "A", "2"))
            .await
            .unwrap();
        let changed: &[_] = if is_full { &["A", "B"] } else { &["A"] };
        assert_eq!(full(&mut client, of).await, expect("2", changed));

        adapter.add_resource(request(of, "D", "2")).await.unwrap();
        let changed: &[_] = if is_full { &["A", "B", "D"] } else { &["D"] };
        assert_eq!(full(&mut client, of).await, expect("2", changed));
    }
    testbed.stop().await.unwrap();
}

#[tokio::test]
async fn a_sotw_response_omits_a_removed_resource() {
    let (testbed, mut adapter) = start().await;
    let resources = [CDS.named("A"), CDS.named("B")];
    adapter.set_state(state("1", resources)).await.unwrap();
    let mut client: Sotw = open(testbed.xds_address()).await;
    client.subscribe(&CDS.type_url(), &[]);
    full(&mut client, CDS).await;
    // An empty version keeps the label.
    adapter
        .remove_resource(request(CDS, "A", ""))
        .await
        .unwrap();
    assert_eq!(
        full(&mut client, CDS).await,
        ("1".to_owned(), vec!["B".to_owned()])
    );
}

#[tokio::test]
async fn a_type_without_resources_has_the_label_and_can_get_some() {
    let (testbed, mut adapter) = start().await;
    adapter.set_state(state("7", [])).await.unwrap();
    let mut sotw: Sotw = open(testbed.xds_address()).await;
    for of in [CDS, LDS] {
        sotw.subscribe(&of.type_url(), &[]);
        assert_eq!(full(&mut sotw, of).await, ("7".to_owned(), vec![]));
        adapter.add_resource(request(of, "A", "7")).await.unwrap();
        assert_eq!(
            full(&mut sotw, of).await,
            ("7".to_owned(), vec!["A".to_owned()])
        );
    }
    let mut delta: Delta = open(testbed.xds_address()).await;
    for of in [RDS, EDS] {
        adapter.add_resource(request(of, "A", "8")).await.unwrap();
        delta.subscribe(&of.type_url(), &["A"]);
        assert_eq!(change(&mut delta, of).await, Change::new("8", &["A"], &[]));
    }
}

#[tokio::test]
async fn a_label_alone_sends_nothing() {
    let (testbed, mut adapter) = start().await;
    adapter
        .set_state(state("1", [CDS.named("A")]))
        .await
        .unwrap();
    let mut client: Delta = open(testbed.xds_address()).await;
    client.subscribe(&CDS.type_url(), &["*"]);
    change(&mut client, CDS).await;
    adapter
        .set_state(state("2", [CDS.named("A")]))
        .await
        .unwrap();
    // A response to the label would have arrived first.
    client.subscribe(&LDS.type_url(), &["*"]);
    assert_eq!(change(&mut client, LDS).await, Change::new("2", &[], &[]));
    adapter
        .update_resource(request(CDS, "A", "2"))
        .await
        .unwrap();
    assert_eq!(
        change(&mut client, CDS).await,
        Change::new("2", &["A"], &[])
    );
}

#[tokio::test]
async fn a_node_without_a_state_gets_no_response_until_it_has_one() {
    let (testbed, mut adapter) = start().await;
    adapter
        .set_state(state("1", [CDS.named("A")]))
        .await
        .unwrap();
    let clear = || ClearStateRequest {
        node: NODE.to_owned(),
    };
    let cleared = adapter.clear_state(clear()).await.unwrap().into_inner();
    assert_eq!(cleared.response, r#"node "test-id" was cleared"#);
    let cleared = adapter.clear_state(clear()).await.unwrap().into_inner();
    assert_eq!(cleared.response, r#"node "test-id" had no state"#);

    let mut client: Sotw = open(testbed.xds_address()).await;
    client.subscribe(&CDS.type_url(), &[]);
    adapter
        .set_state(state("2", [CDS.named("B")]))
        .await
        .unwrap();
    assert_eq!(
        full(&mut client, CDS).await,
        ("2".to_owned(), vec!["B".to_owned()])
    );
}

#[tokio::test]
async fn a_node_is_served_its_own_state() {
    let (testbed, mut adapter) = start().await;
    let mut other = state("9", [CDS.named("Z")]);
    other.node = "another".to_owned();
    adapter.set_state(other).await.unwrap();
    adapter
        .set_state(state("1", [CDS.named("A")]))
        .await
        .unwrap();
    let mut client: Sotw = open(testbed.xds_address()).await;
    client.subscribe(&CDS.type_url(), &[]);
    assert_eq!(
        full(&mut client, CDS).await,
        ("1".to_owned(), vec!["A".to_owned()])
    );
}

#[tokio::test]
async fn commands_and_adapter_share_one_state_and_status_shows_nacks() {
    let (testbed, mut adapter) = start().await;
    assert_eq!(testbed.answer("set test-id 1 CDS=A").line(), "ok");
    let mut client: Sotw = open(testbed.xds_address()).await;
    client.subscribe(&CDS.type_url(), &[]);
    full(&mut client, CDS).await;
    adapter
        .update_resource(request(CDS, "A", "2"))
        .await
        .unwrap();
    let second = client.next().await.unwrap();
    client.nack(&second, "no such thing");
    // The server has handled the NACK once it answers the next request.
    client.subscribe(&LDS.type_url(), &[]);
    full(&mut client, LDS).await;

    let status = testbed.answer("status test-id");
    let status: serde_json::Value =
        serde_json::from_str(status.line().strip_prefix("ok ").unwrap()).unwrap();
    assert_eq!(status["served"]["CDS"], "2");
    assert_eq!(status["streams"][0]["variant"], "sotw");
    let types = status["streams"][0]["types"].as_array().unwrap();
    let cds = types.iter().find(|of| of["type"] == "CDS").unwrap();
    assert_eq!(cds["wildcard"], true);
    assert_eq!((&cds["sent"], &cds["accepted"]), (&"2".into(), &"1".into()));
    assert_eq!(cds["rejected"]["version"], "2");
    assert_eq!(cds["rejected"]["code"], 3);
    assert_eq!(cds["rejected"]["message"], "no such thing");
}

/// Opens a stream of each variant of a discovery service, and expects resource `A` on it.
macro_rules! serves {
    ($testbed:expr, $client:ident, $stream:ident, $delta:ident, $message:ident) => {{
        let mut client = $client::new(connect($testbed.xds_address()).await);
        let node = portolan_types::envoy::config::core::v3::Node {
            id: NODE.to_owned(),
            ..Default::default()
        };
        let sotw = DiscoveryRequest {
            node: Some(node.clone()),
            type_url: $message::type_url(),
            resource_names: vec!["A".to_owned()],
            ..Default::default()
        };
        let requests = tokio_stream::iter([sotw]);
        let mut stream = client.$stream(requests).await.unwrap().into_inner();
        let response = stream.message().await.unwrap().unwrap();
        assert_eq!(response.version_info, "1");
        assert!(response.resources[0].is::<$message>());
        let delta = DeltaDiscoveryRequest {
            node: Some(node),
            type_url: $message::type_url(),
            resource_names_subscribe: vec!["A".to_owned()],
            ..Default::default()
        };
        let requests = tokio_stream::iter([delta]);
        let mut stream = client.$delta(requests).await.unwrap().into_inner();
        let response = stream.message().await.unwrap().unwrap();
        assert_eq!(response.system_version_info, "1");
        assert_eq!(response.resources[0].name, "A");
    }};
}

#[tokio::test]
async fn the_services_of_single_types_are_served() {
    let (testbed, mut adapter) = start().await;
    let resources = TYPES.map(|of| of.named("A"));
    adapter.set_state(state("1", resources)).await.unwrap();
    serves!(
        testbed,
        ListenerDiscoveryServiceClient,
        stream_listeners,
        delta_listeners,
        Listener
    );
    serves!(
        testbed,
        ClusterDiscoveryServiceClient,
        stream_clusters,
        delta_clusters,
        Cluster
    );
    serves!(
        testbed,
        RouteDiscoveryServiceClient,
        stream_routes,
        delta_routes,
        RouteConfiguration
    );
    serves!(
        testbed,
        EndpointDiscoveryServiceClient,
        stream_endpoints,
        delta_endpoints,
        ClusterLoadAssignment
    );
}
