//! `Publisher::publish` and its errors.

use std::assert_matches;

use portolan_translator::{Change, PublishError};

use crate::bed::{Bed, Model};

fn edge() -> String {
    "edge".to_owned()
}

#[tokio::test(start_paused = true)]
async fn publish_returns_the_reports_of_the_translated_groups() {
    let bed = Bed::new();
    let reports = bed.publisher.publish(Model::of(["a"])).await.unwrap();
    assert_eq!(reports.iter().count(), 0, "no group has nodes");
    bed.node_connects("edge");
    let reports = bed.publisher.publish(Model::of(["b"])).await.unwrap();
    assert_eq!(bed.served("edge").unwrap(), ["b"]);
    let report = reports.get(&edge()).unwrap();
    assert_eq!(report.outcome.to_string(), "published as 1");
}

#[tokio::test(start_paused = true)]
async fn publish_returns_the_reason_if_a_group_was_not_published() {
    let bed = Bed::new();
    bed.node_connects("edge");
    bed.publisher.publish(Model::of(["a", "b"])).await.unwrap();
    for (model, reason) in [
        (Model::failing(), "translator failed: no such backend"),
        (Model::numbered(0..0), "denied by a gate: "),
    ] {
        let error = bed.publisher.publish(model).await.unwrap_err();
        let message = format!("not published for \"edge\": {reason}");
        assert!(error.to_string().starts_with(&message), "{error}");
        assert_eq!(bed.served("edge").unwrap(), ["a", "b"]);
    }
    bed.task.abort();
    while !bed.task.is_finished() {
        tokio::task::yield_now().await;
    }
    let closed = bed.publisher.publish(Model::of(["c"])).await;
    assert_matches!(closed, Err(PublishError::Closed(_)));
}

#[tokio::test(start_paused = true)]
async fn publish_ignores_failures_of_groups_that_the_change_does_not_affect() {
    let bed = Bed::new();
    bed.node_connects("edge");
    bed.node_connects("core");
    bed.publisher.publish(Model::failing()).await.unwrap_err();
    let change = Change::config().in_groups([edge()]);
    let reports = bed.publisher.publish_with(Model::of(["a"]), change).await;
    let reports = reports.unwrap();
    assert_eq!(
        reports.iter().map(|(group, _)| group).collect::<Vec<_>>(),
        ["edge"]
    );
    assert_eq!(bed.served("core"), None);
}
