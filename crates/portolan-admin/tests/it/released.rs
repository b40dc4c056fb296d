//! The released routes exist, and their JSON has the released names and types. Changing a documented line of
//! `released.txt` needs an upgrade step.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use http::{Request, StatusCode};
use portolan_admin::{Admin, Replica};
use portolan_cache::SnapshotCache;
use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE};
use portolan_core::{NodeId, ResourceBuilder, Snapshot, SnapshotWriter};
use portolan_resources::{TypedResource as _, build};
use portolan_server::XdsServer;
use portolan_steering::{DiskStore, RolloutPlan, SteeredCache, Steering, Step};
use serde_json::{Value, json};

use crate::bed::{Bed, connect, json};
use crate::commands::{COMMANDS, Plane};

/// Lines such as `/api/v1/fleet .nodes[].id string`. The type `any` is for values that are null in these tests.
#[derive(Default)]
struct Names(BTreeSet<String>);

impl Names {
    async fn get(&mut self, bed: &Bed, route: &str) {
        self.add(route, String::new(), &bed.json(route).await);
    }

    fn add(&mut self, route: &str, path: String, value: &Value) {
        let kind = match value {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Array(items) => {
                items
                    .iter()
                    .for_each(|item| self.add(route, format!("{path}[]"), item));
                "array"
            }
            // The names in a resource are those of Envoy's schema.
            Value::Object(fields)
                if fields.contains_key("@type") && !path.ends_with("configs[]") =>
            {
                "resource"
            }
            Value::Object(fields) => {
                fields
                    .iter()
                    .for_each(|(name, field)| self.add(route, format!("{path}.{name}"), field));
                "object"
            }
        };
        if !path.is_empty() {
            self.0
                .extend([kind, "any"].map(|kind| format!("{route} {path} {kind}")));
        }
    }

    fn assert_released(&self, is_selected: impl Fn(&str) -> bool) {
        let released = include_str!("released.txt")
            .lines()
            .filter(|line| is_selected(line));
        let (kept, missing): (Vec<_>, Vec<_>) = released.partition(|line| self.0.contains(*line));
        assert!(
            missing.is_empty() && !kept.is_empty(),
            "missing: {missing:#?}"
        );
    }
}

fn resources(cluster: &str, timeout: Duration) -> Vec<ResourceBuilder> {
    let mut eds = build::eds_cluster(cluster);
    eds.connect_timeout = Some(timeout.try_into().unwrap());
    let host = build::virtual_host("all", ["*"], [build::prefix_route("/", cluster)]);
    vec![
        eds.to_resource(),
        build::api_listener("l", &build::http_connection_manager("r")).to_resource(),
        build::route_configuration("r", [host]).to_resource(),
        build::tls_certificate("s", "chain", "key").to_resource(),
    ]
}

#[tokio::test(start_paused = true)]
async fn the_routes_of_the_fleet_have_the_released_names() {
    let mut bed = Bed::new();
    let (mut names, node) = (Names::default(), "/api/v1/nodes/n");
    bed.publish("edge", resources("a", Duration::from_secs(1)));
    let mut client = connect(&bed.xds, "n", "edge").await;
    for type_url in [CLUSTER, LISTENER, ROUTE] {
        client.subscribe(&type_url, &["*"]);
        client.accept().await.unwrap();
    }
    bed.json_when(node, |node| node["state"] == "latest").await;
    names.get(&bed, "/api/v1/fleet").await;
    names.get(&bed, "/config_dump?node_id=n").await;
    let mut dump = bed.json("/config_dump?node_id=n").await;
    dump["configs"][0]["dynamic_active_clusters"][0]["cluster"]["connect_timeout"] = "9s".into();
    let request = Request::post("/api/v1/nodes/n/compare").body(Body::from(dump.to_string()));
    names.add(
        "/api/v1/nodes/n/compare",
        String::new(),
        &json(bed.send(request.unwrap()).await).await,
    );

    // The client NACKs an invalid cluster, which delays the route to it.
    bed.publish("edge", resources("b", Duration::ZERO));
    let response = client.next().await.unwrap();
    client.nack(&response, "invalid");
    bed.json_when(node, |node| node["state"] == "nacking").await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    for route in [
        node,
        "/api/v1/fleet",
        "/api/v1/fleet?top",
        "/api/v1/groups",
        "/api/v1/groups/edge",
        "/api/v1/groups/edge/diff?from=1&to=2",
    ] {
        names.get(&bed, route).await;
    }
    drop(client);
    bed.json_when(node, |node| node["state"] == "disconnected")
        .await;
    names.get(&bed, node).await;

    let unknown = bed.get("/api/v1/nodes/unknown").await;
    assert_eq!(unknown.status(), StatusCode::NOT_FOUND);
    names.add("/api/v1/nodes/unknown", String::new(), &json(unknown).await);
    assert_eq!(bed.get("/").await.status(), StatusCode::OK);

    // The port of the other replica does not respond.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let other = Replica::new(
        "b",
        format!("http://{}", silent.local_addr().unwrap()).as_str(),
    )
    .unwrap();
    let admin = Admin::new(&bed.xds).with_replica("a");
    bed.routes = admin.with_replicas(move || vec![other.clone()]).routes();
    names.get(&bed, "/api/v1/fleet").await;
    names.assert_released(|line| line.starts_with('/') && !line.starts_with("/api/v1/steering"));
}

#[tokio::test(start_paused = true)]
async fn the_routes_of_steering_have_the_released_names() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("state.db");
    let stored = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../portolan-steering/tests/format-1/state.db"
    );
    std::fs::write(&file, std::fs::read(stored).unwrap()).unwrap();
    let plan = RolloutPlan::new([Step::percent(50).with_soak_time(Duration::from_mins(10))]);
    let steering = Steering::builder().with_disk(DiskStore::open(&file).unwrap());
    let (writer, reader) = SnapshotCache::new(NodeId::default()).split();
    let steered = steering
        .with_quarantine()
        .with_rollout(plan)
        .start(writer, reader);
    let steered = Arc::new(steered);
    // A group without nodes runs no rollout.
    let xds = XdsServer::builder(Arc::<SteeredCache<_>>::clone(&steered)).build();
    let mut node = connect(&xds, "rolling", "edge").await;
    node.subscribe(&CLUSTER, &["*"]);
    for cluster in ["a", "b"] {
        let mut snapshot = Snapshot::builder();
        snapshot
            .insert(build::eds_cluster(cluster).to_resource())
            .unwrap();
        let _ = steered.set(&"rolling".to_owned(), snapshot.build());
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let mut bed = Bed::new();
    bed.routes = Admin::new(&bed.xds)
        .with_steering(steered.steering())
        .routes();
    let mut names = Names::default();
    for group in ["", "/quarantined", "/rolled-back", "/rolling"] {
        names.get(&bed, &format!("/api/v1/steering{group}")).await;
    }
    names.assert_released(|line| line.starts_with("/api/v1/steering"));
}

/// The lines with the prefix `incident:` have the names from before and after each command.
#[tokio::test(start_paused = true)]
async fn the_commands_and_the_routes_around_them_have_the_released_names() {
    let mut names = Names::default();
    for command in COMMANDS {
        let plane = Plane::prepared_for(command).await;
        let mut fields = json!({ "dry_run": true });
        for _ in 0..2 {
            let (status, response) = plane.give(command, fields).await;
            assert_eq!(status, StatusCode::OK, "{command}: {response}");
            names.add("incident:/api/v1/commands/*", String::new(), &response);
            fields = json!({ "expect": response["expect"] });
            tokio::time::sleep(Duration::from_secs(2)).await;
            for route in [
                "fleet",
                "groups",
                "groups/edge",
                "groups/edge/history",
                "groups/edge/history/diff?from=served&to=model",
                "steering",
                "steering/edge",
                "progress",
                "commands",
            ] {
                let value = plane.bed.json(&format!("/api/v1/{route}")).await;
                names.add(&format!("incident:/api/v1/{route}"), String::new(), &value);
            }
        }
    }
    names.assert_released(|line| line.starts_with("incident:"));
}

/// The lines with the prefix `rare:` have the names of a drained listener, of an update that stopped waiting, and of an explanation.
#[cfg(feature = "explain")]
#[tokio::test(start_paused = true)]
async fn drains_ended_waits_and_explanations_have_the_released_names() {
    let with_listener = |cluster, port| {
        let mut all = resources(cluster, Duration::from_secs(1));
        let listener = build::http_listener("ingress", ([0, 0, 0, 0], port).into(), "r");
        all.push(listener.to_resource());
        all
    };
    let bed = Bed::new();
    let node = "/api/v1/nodes/n";
    bed.publish("edge", with_listener("a", 80));
    let mut client = connect(&bed.xds, "n", "edge").await;
    for type_url in [CLUSTER, LISTENER, ROUTE] {
        client.subscribe(&type_url, &["*"]);
        client.accept().await.unwrap();
    }
    bed.json_when(node, |node| node["state"] == "latest").await;

    // The client does not ACK the new cluster, so the wait of the route reaches its time limit.
    bed.publish("edge", with_listener("b", 81));
    tokio::time::sleep(Duration::from_secs(30)).await;
    let mut names = Names::default();
    for route in [
        node,
        "/api/v1/groups/edge/diff?from=1&to=2",
        "/api/v1/groups/edge/explain?url=http://a:81/",
    ] {
        let value = bed.json(route).await;
        names.add(&format!("rare:{route}"), String::new(), &value);
    }
    names.assert_released(|line| line.starts_with("rare:"));
}

/// The lines with the prefix `unmatched:` have the names of a node whose subscriptions do not fit its resources.
#[tokio::test(start_paused = true)]
async fn missing_and_unrequested_names_have_the_released_names() {
    let node = crate::unmatched_names::status("gRPC Go", &[(LISTENER, &["greeter:50051"])]).await;
    let mut names = Names::default();
    names.add("unmatched:/api/v1/nodes/n", String::new(), &node);
    names.assert_released(|line| line.starts_with("unmatched:"));
}
