//! The command routes: who may call them, and that each one acts or gives the reason why not.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::body::Body;
use http::{Request, StatusCode};
use portolan_admin::{Admin, Commands, Token};
use portolan_cache::SnapshotCache;
use portolan_core::SnapshotBuilder;
use portolan_core::node_hash::NodeCluster;
use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE};
use portolan_harness::Delta;
use portolan_resources::{AddTyped as _, build};
use portolan_server::XdsServer;
use portolan_steering::{RolloutPlan, Steering, SteeringBuilder, Step};
use portolan_translator::internal::{GroupWatch, PublishLoop};
use portolan_translator::{BoxError, NoSuchGroup, Publisher};
use portolan_types::envoy::service::status::v3::ClientStatusRequest;
use portolan_types::envoy::service::status::v3::client_status_discovery_service_client::ClientStatusDiscoveryServiceClient;
use serde_json::{Value, json};

use crate::bed::{Bed, connect, json};

const TOKEN: &str = "the-token-of-the-operators";
const BEARER: (&str, &str) = ("authorization", "Bearer the-token-of-the-operators");
const JSON: (&str, &str) = ("content-type", "application/json");
pub(crate) const COMMANDS: [&str; 8] = [
    "rollback",
    "release",
    "cancel-rollout",
    "complete-rollout",
    "release-quarantine",
    "confirm-deletion",
    "end-delays",
    "resend-nacked",
];

/// The names of clusters. A route leads to the last one.
type Model = Vec<&'static str>;

/// The only entry of a model without the group.
const ENDED: &str = "ended";

fn translate(model: &Model, _: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    if model == &[ENDED] {
        return Err(NoSuchGroup.into());
    }
    for name in model {
        out.add(&build::eds_cluster(*name))?;
    }
    let routes = model.last().map(|name| build::prefix_route("/", *name));
    let host = build::virtual_host("all", ["*"], routes);
    out.add(&build::http_listener("l", ([127, 0, 0, 1], 80).into(), "r"))?
        .add(&build::route_configuration("r", [host]))?;
    Ok(())
}

/// A control plane with one node in the group `edge`.
pub(crate) struct Plane {
    pub(crate) bed: Bed,
    admin: Admin,
    publisher: Publisher<Model, String>,
    client: Delta,
}

impl Plane {
    async fn start(steering: SteeringBuilder) -> Self {
        let (watch, groups) = GroupWatch::channel();
        let cache =
            SnapshotCache::new(NodeCluster::default()).with_publications(3, SystemTime::now);
        let (snapshots, reader) = cache.with_observer(Arc::new(watch)).split();
        let steered = Arc::new(steering.start(snapshots.clone(), reader));
        let xds = XdsServer::builder(Arc::<_>::clone(&steered) as _).build();
        let (publisher, publish_loop) =
            PublishLoop::builder(translate, Arc::clone(&steered) as _, groups).build();
        publish_loop.spawn();
        let admin = Admin::new(&xds)
            .with_groups(&snapshots)
            .with_steering(steered.steering());
        let admin = admin.with_publish_status(publisher.status());
        let commands =
            Commands::for_token(Token::new(TOKEN).unwrap()).with_publisher(&publisher, &snapshots);
        let routes = admin.clone().with_commands(commands).routes();
        publisher.publish(vec!["a"]).await.unwrap();
        let mut client = connect(&xds, "n", "edge").await;
        for type_url in [CLUSTER, LISTENER, ROUTE] {
            client.subscribe(&type_url, &["*"]);
            client.accept().await.unwrap();
        }
        let bed = Bed {
            snapshots,
            xds,
            routes,
        };
        bed.json_when("/api/v1/progress", |progress| progress["acked"] == 1)
            .await;
        Self {
            bed,
            admin,
            publisher,
            client,
        }
    }

    /// A control plane in which this command has an effect.
    pub(crate) async fn prepared_for(command: &str) -> Self {
        let plan = RolloutPlan::new([Step::percent(50).with_soak_time(Duration::from_hours(1))]);
        let mut plane = Self::start(match command {
            "cancel-rollout" | "complete-rollout" => {
                Steering::builder().with_quorum(1).with_rollout(plan)
            }
            "release-quarantine" => Steering::builder().with_quorum(1).with_quarantine(),
            _ => Steering::builder(),
        })
        .await;
        let model = if command == "confirm-deletion" {
            vec![]
        } else {
            vec!["a", "b"]
        };
        let _ = plane.publisher.publish(model).await;
        match command {
            "release" => assert_eq!(plane.give("rollback", json!({})).await.0, StatusCode::OK),
            "release-quarantine" | "resend-nacked" => {
                let response = plane.client.next().await.unwrap();
                plane.client.nack(&response, "cluster b is invalid");
            }
            _ => {}
        }
        // A step without a canary drafts one after a second.
        tokio::time::sleep(Duration::from_secs(2)).await;
        plane
    }

    async fn post(
        &self,
        command: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> (StatusCode, Value) {
        let request = Request::post(format!("/api/v1/commands/{command}"));
        let request = headers.iter().fold(request, |request, (name, value)| {
            request.header(*name, *value)
        });
        let response = self
            .bed
            .send(request.body(Body::from(body.to_owned())).unwrap())
            .await;
        (response.status(), json(response).await)
    }

    pub(crate) async fn give(&self, command: &str, fields: Value) -> (StatusCode, Value) {
        self.post(command, &[BEARER, JSON], &body(fields)).await
    }

    /// All that a command can change.
    async fn state(&self) -> [Value; 4] {
        tokio::time::sleep(Duration::from_millis(10)).await;
        [
            self.bed.json("/api/v1/commands").await,
            self.bed.json("/api/v1/groups/edge").await,
            self.bed.json("/api/v1/steering/edge").await,
            self.bed.json("/api/v1/nodes/n").await,
        ]
    }
}

fn body(fields: Value) -> String {
    let mut body = json!({ "group": "edge", "author": "ada", "reason": "incident 7" });
    body.as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());
    body.to_string()
}

#[tokio::test(start_paused = true)]
async fn each_route_acts_only_with_the_token_and_never_for_a_web_page() {
    // "user:" and the token, in Base64.
    let password = (
        "authorization",
        "Basic dXNlcjp0aGUtdG9rZW4tb2YtdGhlLW9wZXJhdG9ycw==",
    );
    let denied: [(&[_], u16); 8] = [
        (&[JSON], 401),
        (
            &[JSON, ("authorization", "Bearer the-token-of-the-operator")],
            401,
        ),
        (&[JSON, ("authorization", "Bearer ")], 401),
        (&[JSON, password], 401),
        (&[JSON, BEARER, ("origin", "http://other.example")], 403),
        (&[JSON, BEARER, ("origin", "null")], 403),
        (&[JSON, BEARER, ("sec-fetch-site", "same-origin")], 403),
        (&[BEARER, ("content-type", "text/plain")], 400),
    ];
    for command in COMMANDS {
        let plane = Plane::prepared_for(command).await;
        let before = plane.state().await;
        let (status, preview) = plane.give(command, json!({ "dry_run": true })).await;
        assert_eq!(
            (status, &preview["done"]),
            (StatusCode::OK, &json!(false)),
            "{command}: {preview}"
        );
        let fields = json!({ "expect": preview["expect"] });
        for (headers, expected) in denied {
            let (status, _) = plane.post(command, headers, &body(fields.clone())).await;
            assert_eq!(status, expected, "{command} with {headers:?}");
        }
        let (status, error) = plane
            .give(command, json!({ "expect": "0000000000000000" }))
            .await;
        assert_eq!(
            (status.as_u16(), &error["code"]),
            (409, &json!("outdated")),
            "{command}"
        );
        let unchanged = plane.state().await;
        assert_eq!(unchanged[1..], before[1..], "{command}");
        let log = |state: &[Value; 4]| state[0]["log"].as_array().unwrap().len();
        assert_eq!(
            log(&unchanged),
            log(&before) + 1,
            "only the outdated {command} is recorded"
        );

        let (status, report) = plane.give(command, fields).await;
        assert_eq!(
            (status, &report["done"]),
            (StatusCode::OK, &json!(true)),
            "{command}: {report}"
        );
        let after = plane.state().await;
        assert_ne!(after[1..], before[1..], "{command}");
        let record = &after[0]["log"][0];
        let recorded = ["command", "author", "reason"].map(|field| &record[field]);
        assert_eq!(recorded, [command, "ada", "incident 7"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_command_without_an_effect_is_an_error() {
    let plane = Plane::start(Steering::builder()).await;
    for command in &COMMANDS[1..] {
        for target in [json!({}), json!({ "group": null, "all": true })] {
            let mut fields = target;
            fields["expect"] = "0".into();
            let (status, error) = plane.give(command, fields).await;
            assert_eq!(
                (status.as_u16(), &error["code"]),
                (409, &json!("nothing_to_do")),
                "{command}: {error}"
            );
        }
        let (status, _) = plane
            .give(command, json!({ "group": "egde", "expect": "0" }))
            .await;
        assert_eq!(status, StatusCode::NOT_FOUND, "{command}");
    }
    let plane = Plane::prepared_for("release").await;
    let (_, error) = plane.give("rollback", json!({})).await;
    assert_eq!(
        error["code"], "nothing_to_do",
        "a repeated rollback goes no further back"
    );
    let (_, preview) = plane.give("release", json!({ "dry_run": true })).await;
    assert!(
        preview["warnings"][0]
            .as_str()
            .unwrap()
            .ends_with("is still the one that was rolled back")
    );
}

#[tokio::test(start_paused = true)]
async fn an_invalid_body_changes_nothing() {
    let plane = Plane::prepared_for("rollback").await;
    let before = plane.state().await;
    let fields = [
        json!({ "dryrun": true }),
        json!({ "all": true }),
        json!({ "group": null }),
        json!({ "group": null, "node": "n" }),
        json!({ "author": null }),
        json!({ "reason": " " }),
        json!({ "reason": "x".repeat(501) }),
        json!({ "to": "x".repeat(20_000) }),
        json!({ "until": "tomorrow" }),
        json!({ "time": "2026-01-31T14:05:00Z" }),
    ];
    for body in fields
        .map(body)
        .iter()
        .map(String::as_str)
        .chain(["", "[\"edge\"]", "{"])
    {
        let (status, error) = plane.post("rollback", &[BEARER, JSON], body).await;
        assert_eq!(status, StatusCode::BAD_REQUEST, "{error}");
    }
    assert_eq!(plane.state().await, before);
}

#[tokio::test(start_paused = true)]
async fn commands_are_off_by_default_and_a_hook_names_the_author() {
    let mut plane = Plane::prepared_for("rollback").await;
    plane.bed.routes = plane.admin.routes();
    assert_eq!(plane.give("rollback", json!({})).await.1["code"], "off");

    let commands = Commands::for_hook(|caller| match caller.headers().get("x-user") {
        Some(user) if user == "panic" => panic!("the hook is broken"),
        Some(user) if (caller.command(), caller.group()) == ("rollback", Some("edge")) => {
            Ok(user.to_str().unwrap().to_owned())
        }
        _ => Err("unknown user".to_owned()),
    });
    plane.bed.routes = plane.admin.clone().with_commands(commands).routes();
    let (user, body) = (("x-user", "grace"), body(json!({})));
    for headers in [
        &[JSON][..],
        &[JSON, ("x-user", "panic")],
        &[JSON, user, ("origin", "http://other.example")],
    ] {
        assert_eq!(
            plane.post("rollback", headers, &body).await.0,
            StatusCode::FORBIDDEN
        );
    }
    assert_eq!(
        plane.bed.json("/api/v1/steering/edge").await["rollback"],
        Value::Null
    );
    assert_eq!(
        plane.post("rollback", &[JSON, user], &body).await.0,
        StatusCode::OK
    );
    assert_eq!(
        plane.bed.json("/api/v1/commands").await["log"][0]["author"],
        "grace"
    );
}

#[tokio::test(start_paused = true)]
async fn the_token_of_the_page_permits_only_reading() {
    let mut plane = Plane::prepared_for("rollback").await;
    let admin = plane
        .admin
        .clone()
        .with_token(Token::new("the-token-of-the-readers").unwrap());
    plane.bed.routes = admin
        .with_commands(Commands::for_token(Token::new(TOKEN).unwrap()))
        .routes();
    let reader = "Bearer the-token-of-the-readers";
    let browser = "Basic dXNlcjp0aGUtdG9rZW4tb2YtdGhlLXJlYWRlcnM=";
    for path in [
        "/",
        "/api/v1/fleet",
        "/api/v1/commands",
        "/api/v1/groups/edge/history",
        "/config_dump?node_id=n",
    ] {
        for (credentials, expected) in [
            ("", 401),
            ("Basic Og==", 401),
            (reader, 200),
            (browser, 200),
            (BEARER.1, 200),
        ] {
            let request = Request::get(path).header("authorization", credentials);
            let response = plane.bed.send(request.body(Body::empty()).unwrap()).await;
            assert_eq!(response.status(), expected, "{path} with {credentials:?}");
        }
    }
    let mut csds = ClientStatusDiscoveryServiceClient::new(plane.bed.local_routes());
    let denied = csds
        .fetch_client_status(ClientStatusRequest::default())
        .await;
    assert_eq!(denied.unwrap_err().code(), tonic::Code::Unauthenticated);
    let headers = [JSON, ("authorization", reader)];
    assert_eq!(
        plane.post("rollback", &headers, &body(json!({}))).await.0,
        StatusCode::UNAUTHORIZED
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_of_an_ended_group_does_not_count_as_acked() {
    let plane = Plane::start(Steering::builder()).await;
    plane.publisher.publish(vec![ENDED]).await.unwrap();
    for (query, waiting) in [("?group=edge", 1), ("", 0)] {
        let progress = plane.bed.json(&format!("/api/v1/progress{query}")).await;
        assert_eq!(progress["acked"], 0, "{progress}");
        assert_eq!(progress["waiting"]["count"], waiting, "{progress}");
        assert_eq!(progress["notes"][0]["kind"], "ended", "{progress}");
    }
}
