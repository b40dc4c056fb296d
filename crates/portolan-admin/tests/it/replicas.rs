//! Several replicas as one fleet.

use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Body;
use http::Request;
use portolan_admin::{Admin, Replica, Token};
use portolan_core::well_known::{CLUSTER, ENDPOINT};
use portolan_harness::{ClosedPort, Delta};
use portolan_resources::{TypedResource as _, build};
use portolan_types::envoy::service::status::v3::client_status_discovery_service_client::ClientStatusDiscoveryServiceClient;
use portolan_types::envoy::service::status::v3::{ClientConfig, ClientStatusRequest};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::bed::{Bed, connect, json};

const FLEET: &str = "/api/v1/fleet";

/// The list that all replicas share.
#[derive(Clone, Default)]
struct Replicas(Arc<Mutex<Vec<Replica>>>);

impl Replicas {
    /// Starts a replica that publishes a cluster with its own name.
    async fn start(&self, name: &str) -> Bed {
        let mut bed = Bed::new();
        bed.publish("edge", [build::eds_cluster(name).to_resource()]);
        let all = self.clone();
        let admin = Admin::new(&bed.xds)
            .with_groups(&bed.snapshots)
            .with_replica(name);
        bed.routes = admin
            .with_replicas(move || all.0.lock().unwrap().clone())
            .routes();
        self.serve(name, bed.routes.clone()).await;
        bed
    }

    async fn serve(&self, name: &str, routes: Router) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        self.add(name, listener.local_addr().unwrap());
        crate::bed::serve(listener, routes);
    }

    fn add(&self, name: &str, address: std::net::SocketAddr) {
        let replica = Replica::new(name, format!("http://{address}")).unwrap();
        self.0.lock().unwrap().push(replica);
    }
}

async fn join(bed: &Bed, id: &str) -> Delta {
    let mut client = connect(&bed.xds, id, "edge").await;
    client.subscribe(&CLUSTER, &["*"]);
    client.accept().await.unwrap();
    client
}

async fn client_status(bed: &Bed) -> Vec<ClientConfig> {
    let mut csds = ClientStatusDiscoveryServiceClient::new(bed.local_routes());
    let response = csds.fetch_client_status(ClientStatusRequest::default());
    response.await.unwrap().into_inner().config
}

#[tokio::test]
async fn a_node_that_moved_counts_once_although_its_old_stream_is_open() {
    let replicas = Replicas::default();
    let (a, b) = (replicas.start("a").await, replicas.start("b").await);
    let _old = [join(&a, "moves/1").await, join(&a, "stays").await];
    // Times have a resolution of milliseconds.
    let is_past =
        |fleet: &Value| fleet["generated_at"].as_str() > fleet["nodes"][0]["connected_at"].as_str();
    a.json_when(FLEET, is_past).await;
    let _new = join(&b, "moves/1").await;

    for (bed, other, places) in [(&a, "b", json!(["b", null])), (&b, "a", json!([null, "a"]))] {
        let has_moved = |fleet: &Value| {
            json!([fleet["nodes"][0]["replica"], fleet["nodes"][1]["replica"]]) == places
        };
        let fleet = bed.json_when(FLEET, has_moved).await;
        assert_eq!(fleet["summary"]["nodes"], 2);
        assert_eq!(
            fleet["other_replicas"],
            json!([{ "name": other, "nodes": 1, "error": null }])
        );

        let configs = client_status(bed).await;
        let clusters = configs
            .iter()
            .map(|config| (&*config.client_scope, &*config.generic_xds_configs[0].name));
        assert_eq!(
            clusters.collect::<Vec<_>>(),
            [("moves/1", "b"), ("stays", "a")]
        );

        let dump = bed.json("/config_dump?node_id=moves%2F1").await;
        assert_eq!(
            dump["configs"][0]["dynamic_active_clusters"][0]["cluster"]["name"],
            "b"
        );
        assert_eq!(bed.json("/api/v1/nodes/stays").await["group"], "edge");
    }
}

#[tokio::test]
async fn an_open_stream_counts_instead_of_a_newer_one_that_ended() {
    let replicas = Replicas::default();
    let (a, b) = (replicas.start("a").await, replicas.start("b").await);
    let _streams = [join(&a, "n").await, join(&b, "n").await];
    b.xds.drain();
    let fleet = b
        .json_when(FLEET, |fleet| fleet["nodes"][0]["replica"] == "a")
        .await;
    assert_eq!(fleet["summary"]["nodes"], 1);
    assert_eq!(fleet["nodes"][0]["publication"], json!(null));
}

#[tokio::test]
async fn unreachable_replicas_are_named_beside_the_other_nodes() {
    let replicas = Replicas::default();
    let a = replicas.start("a").await;
    let _client = join(&a, "n").await;
    let any_port = "127.0.0.1:0".parse().unwrap();
    let closed = ClosedPort::reserve(any_port).await.unwrap();
    replicas.add("closed", closed.address());
    replicas.serve("empty", Router::new()).await;
    replicas
        .serve("foreign", Router::new().fallback("<html>"))
        .await;

    let fleet = a.json(FLEET).await;
    assert_eq!(fleet["summary"]["nodes"], 1);
    let configs = client_status(&a).await;
    assert_eq!(configs[0].client_scope, "n");
    let expected = [
        ("closed", "refused"),
        ("empty", "404"),
        ("foreign", "invalid list"),
    ];
    for (at, (name, reason)) in expected.into_iter().enumerate() {
        let replica = &fleet["other_replicas"][at];
        assert_eq!(replica["name"], name);
        assert!(
            replica["error"].as_str().unwrap().contains(reason),
            "{replica}"
        );
        let start = format!("replica {name} is unreachable: ");
        assert!(configs[at + 1].client_scope.starts_with(&start));
    }

    let own = Request::get(FLEET).header("portolan-scope", "replica");
    let own = json(a.send(own.body(Body::empty()).unwrap()).await).await;
    assert_eq!(own["other_replicas"], json!([]));
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_never_responds_is_unreachable() {
    let replicas = Replicas::default();
    let a = replicas.start("a").await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    replicas.add("silent", silent.local_addr().unwrap());
    assert!(a.json(FLEET).await["other_replicas"][0]["error"].is_string());
}

#[tokio::test]
async fn the_progress_covers_replicas_with_the_same_token() {
    let (replicas, token) = (
        Replicas::default(),
        Token::new("the-token-of-the-readers").unwrap(),
    );
    let mut beds = [("a", Bed::new()), ("b", Bed::new())];
    let mut clients = Vec::new();
    for (name, bed) in &mut beds {
        bed.publish("edge", [build::eds_cluster(*name).to_resource()]);
        let (all, admin) = (
            replicas.clone(),
            Admin::new(&bed.xds).with_groups(&bed.snapshots),
        );
        let admin = admin.with_replica(*name).with_token(token.clone());
        let routes = admin
            .with_replicas(move || all.0.lock().unwrap().clone())
            .routes();
        replicas.serve(name, routes.clone()).await;
        let authorization = token.authorization();
        bed.routes = routes.layer(tower::util::MapRequestLayer::new(
            move |mut request: Request<Body>| {
                request
                    .headers_mut()
                    .insert("authorization", authorization.clone());
                request
            },
        ));
        clients.push(join(bed, name).await);
    }
    let ([(_, a), (_, b)], path) = (&beds, "/api/v1/progress?group=edge");
    let progress = a.json_when(path, |progress| progress["acked"] == 2).await;
    assert_eq!(
        progress["replicas"]["first"][0]["name"], "b",
        "it serves another configuration"
    );

    b.publish("edge", [build::eds_cluster("a").to_resource()]);
    let progress = a.json(path).await;
    assert_eq!(
        (
            &progress["replicas"]["count"],
            &progress["waiting"]["first"][0]["name"]
        ),
        (&json!(0), &json!("b"))
    );
}

#[tokio::test]
async fn the_history_counts_the_nacks_of_all_replicas_except_those_of_endpoints() {
    let replicas = Replicas::default();
    let (a, b) = (replicas.start("a").await, replicas.start("b").await);
    replicas.serve("earlier", Router::new()).await;
    let mut clients = Vec::new();
    for (bed, id, nacked) in [(&a, "m", ENDPOINT), (&b, "n", CLUSTER)] {
        let endpoints = build::assignment("web", []).to_resource();
        bed.publish(
            "a b/c",
            [build::eds_cluster("web").to_resource(), endpoints],
        );
        let mut client = connect(&bed.xds, id, "a b/c").await;
        client.subscribe(&nacked, &["web"]);
        let response = client.next().await.unwrap();
        client.nack(&response, "invalid");
        bed.json_when(&format!("/api/v1/nodes/{id}"), |node| {
            node["state"] == "nacking"
        })
        .await;
        clients.push(client);
    }
    let has_both = |history: &Value| history["uncounted_replicas"] == json!(["earlier"]);
    let history = a
        .json_when("/api/v1/groups/a%20b%2Fc/history", has_both)
        .await;
    let expected = json!({ "assigned": 2, "acked": 1, "nacking": 1 });
    assert_eq!(history["entries"][0]["nodes"], expected);
}

#[tokio::test]
async fn the_nack_of_a_new_node_on_another_replica_is_traced_to_an_older_change() {
    let replicas = Replicas::default();
    let (a, b) = (replicas.start("a").await, replicas.start("b").await);
    for names in [&["web"][..], &["web", "odd"], &["web", "odd", "later"]] {
        for bed in [&a, &b] {
            let clusters = names.iter().map(|name| build::eds_cluster(*name));
            bed.publish("edge", clusters.map(|cluster| cluster.to_resource()));
        }
    }
    // Times have a resolution of milliseconds.
    tokio::time::sleep(std::time::Duration::from_millis(2)).await;
    let mut client = connect(&b.xds, "new", "edge").await;
    client.subscribe(&CLUSTER, &["*"]);
    let response = client.next().await.unwrap();
    client.nack(
        &response,
        "Error adding/updating cluster(s) odd: unknown extension",
    );

    let has_nack = |history: &Value| history["nacks"][0]["resources"] == json!(["odd"]);
    let history = a.json_when("/api/v1/groups/edge/history", has_nack).await;
    let nack = &history["nacks"][0];
    assert_eq!(nack["reasons"][0]["nodes"], json!(["new"]));
    assert_eq!(nack["changed_in"]["id"], history["entries"][1]["id"]);
    assert_eq!(nack["accepted"], Value::Null);
}
