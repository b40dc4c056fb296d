//! Runs code from the guide against clients. `snippets/` has verbatim copies, because doctests only compile that code.

use std::net::SocketAddr;

use portolan::prelude::*;
use portolan_examples::{DemoClient, node};

#[test]
fn the_snippets_match_the_guide() {
    let lifecycle = include_str!("../../../docs/guide/lifecycle.md");
    for (page, snippet) in [
        (lifecycle, include_str!("snippets/start.rs")),
        (lifecycle, include_str!("snippets/first_model.rs")),
        (lifecycle, include_str!("snippets/standby.rs")),
        (lifecycle, include_str!("snippets/stop.rs")),
        (
            include_str!("../../../docs/guide/node-hash-and-callbacks.md"),
            include_str!("snippets/roles.rs"),
        ),
        (
            include_str!("../../../docs/guide/lookups.md"),
            include_str!("snippets/lookups.rs"),
        ),
        (
            include_str!("../../../docs/guide/from-go-control-plane.md"),
            include_str!("../../src/bin/from_go.rs"),
        ),
        (
            include_str!("../../../docs/guide/from-go-control-plane.md"),
            include_str!("snippets/placement.rs"),
        ),
    ] {
        assert!(
            page.contains(snippet),
            "the guide no longer has:\n{snippet}"
        );
    }
}

fn serve(xds: &XdsServer) -> SocketAddr {
    let incoming = Incoming::bind("127.0.0.1:0").unwrap();
    let address = incoming.local_addr().unwrap();
    tokio::spawn(xds.serve(incoming).until(std::future::pending::<()>()));
    address
}

#[allow(clippy::ptr_arg, reason = "the group key is a `String`")]
mod roles {
    use portolan::translator::NoSuchGroup;

    use super::*;

    include!("snippets/roles.rs");

    #[tokio::test]
    async fn an_unknown_role_gets_no_snapshot_and_does_not_fail_publish() {
        let plane = ControlPlane::builder(NodeId::default(), translate).start();
        let [known, unknown] = ["public", "private"].map(str::to_owned);
        plane.publisher().serve_group(&known);
        plane.publisher().serve_group(&unknown);
        let backend = SocketAddr::from(([127, 0, 0, 1], 9001));
        plane.publish(backend).await.unwrap();
        assert!(plane.snapshots().get(&known).is_some());
        assert!(plane.snapshots().get(&unknown).is_none());
    }
}

mod lookups {
    use portolan::types::envoy::service::discovery::v3::DeltaDiscoveryRequest;

    use super::{DemoClient, serve};

    include!("snippets/lookups.rs");

    #[tokio::test]
    async fn a_reconnecting_client_keeps_its_cluster_while_the_catalog_loads() {
        let (catalog, receiver) = watch::channel(None);
        let nothing = |(): &(), _: &String, _: &mut SnapshotBuilder| Ok::<_, BoxError>(());
        let plane = start(nothing, Catalog(receiver));
        plane.publish(()).await.unwrap();
        let proxy = build::node("proxy", "edge");
        let mut client = DemoClient::connect(serve(plane.xds()), proxy)
            .await
            .unwrap();
        let reconnect = DeltaDiscoveryRequest {
            type_url: well_known::CLUSTER.to_string(),
            resource_names_subscribe: vec!["cart".to_owned()],
            initial_resource_versions: [("cart".to_owned(), "old".to_owned())].into(),
            ..DeltaDiscoveryRequest::default()
        };
        client.send(reconnect).await;
        loop {
            let response = client.next().await.unwrap().unwrap();
            assert_eq!(response.removed_resources, [""; 0]);
            client.accept(&response).await;
            if !response.resource_errors.is_empty() {
                break;
            }
        }

        let cart = ("cart".to_owned(), "127.0.0.1:9001".parse().unwrap());
        catalog.send_replace(Some([cart].into()));
        assert_eq!(
            client.next_update().await.unwrap().resources[0].name,
            "cart"
        );
    }
}

mod placement {
    use tokio::task::JoinSet;

    use super::{DemoClient, node, serve};

    include!("snippets/placement.rs");

    #[tokio::test(flavor = "multi_thread")]
    async fn nodes_that_connect_together_each_receive_their_own_cluster() {
        let plane = start();
        plane.publish(80).await.unwrap();
        let server = serve(plane.xds());
        let mut clients = JoinSet::new();
        for region in 0..50 {
            clients.spawn(async move {
                let proxy = node(&format!("proxy.{region}"));
                let mut client = DemoClient::connect(server, proxy).await.unwrap();
                client.subscribe(&well_known::CLUSTER, &["*"]).await;
                let cluster = client.next_update().await.unwrap().resources.remove(0);
                let body = cluster.resource.unwrap().value;
                assert!(String::from_utf8_lossy(&body).contains(&format!("web.{region}.internal")));
            });
        }
        clients.join_all().await;
    }
}
