//! The CLI reads the codes in a response, not its English. Mock servers reword the texts.

use axum::Router;
use axum::routing::{get, post};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::operate::{expect, portolan};

async fn mock(routes: Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, routes).await });
    url
}

fn answering(path: &str, answer: &Value) -> Router {
    let text = answer.to_string();
    Router::new().route(path, get(async move || text))
}

fn report() -> String {
    let report = json!({
        "done": true, "summary": "Done", "warnings": [], "groups": [], "group_count": 1, "nodes": 1,
    });
    report.to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_for_secrets_is_recognized_by_its_code() {
    let text = "waits for the source of SDS s";
    let for_secrets = "but wait for secrets";
    let cases = [
        (
            json!({ "name": "n", "reason": "waits for the ACK of CDS" }),
            "has not reached all nodes",
        ),
        (
            json!({ "name": "n", "reason": "reworded", "code": "waits_for_secrets" }),
            for_secrets,
        ),
        (
            json!({ "name": "n", "reason": text, "code": "other" }),
            "has not reached all nodes",
        ),
    ];
    for (node, conclusion) in cases {
        let none = json!({ "count": 0, "first": [] });
        let progress = json!({
            "acked": 0, "waiting": { "count": 1, "first": [node] },
            "nacked": none, "rolling_out": none, "held": none, "replicas": none,
        });
        let routes = answering("/api/v1/progress", &progress)
            .route("/api/v1/commands/rollback", post(async || report()));
        let url = mock(routes).await;
        expect(
            &url,
            &["rollback", "edge", "-y", "--wait", "1ms"],
            "",
            1,
            conclusion,
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn skipped_routes_are_recognized_by_their_code() {
    let skipped = json!({ "label": "passed", "code": "skipped", "text": "prefix /a" });
    let mut steps = vec![json!({ "label": "host", "code": "virtual_host", "text": "shop" })];
    steps.extend(vec![skipped; 50]);
    steps.push(json!({ "label": "outcome", "text": "404" }));
    let answer = json!({ "outcome": "no_route", "steps": steps });
    let url = mock(answering("/api/v1/groups/edge/explain", &answer)).await;
    let (_, text) = portolan(&url, &["explain", "http://shop/", "--group", "edge"], "");
    assert!(text.contains("50 routes; --all lists them"), "{text}");
}
