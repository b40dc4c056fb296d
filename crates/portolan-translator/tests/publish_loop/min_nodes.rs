//! A wait for a minimum number of nodes, and the text of its report.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use portolan_core::internal::{
    Blame, ClientProgress, GroupProgress, RejectedVersion, TypeProgress,
};
use portolan_core::well_known::CLUSTER;
use portolan_core::{DeliverySink, RejectedResource, Resource, Settlement, ViewId};
use portolan_translator::{Change, WaitError, WaitScope};
use tokio::time::sleep;

use crate::bed::{Bed, Model, ms};
use crate::waiting::outcomes;

impl Bed {
    /// Opens a stream that ACKs the group's publication.
    async fn node_acks(&self, view: u64, group: &str, node: &str) {
        self.stream_opens(view, group, node);
        self.publisher.flush().await.unwrap();
        self.stream_settles(view, group, self.generation(group));
    }

    /// Opens a stream that NACKs the group's publication.
    async fn node_nacks(&self, view: u64, group: &str, node: &str, message: &str) {
        self.stream_opens(view, group, node);
        self.publisher.flush().await.unwrap();
        let generation = self.generation(group);
        let listed =
            RejectedResource::new(CLUSTER, "x".into(), Blame::Invalid, Some(message.into()));
        let mut clusters = TypeProgress::new(CLUSTER, None);
        clusters.rejected.push(RejectedVersion {
            listed,
            version: Resource::builder(CLUSTER, "x", Vec::new()).build().unwrap(),
            is_removed: false,
        });
        let client = ClientProgress {
            types: vec![clusters],
            ..ClientProgress::default()
        };
        let progress = GroupProgress {
            settlement: Some(Settlement::new(generation, true)),
            client: Some(&Arc::new(client)),
            ..GroupProgress::default()
        };
        self.tracker
            .turn_ended(&group.to_owned(), ViewId::new(view), &progress);
    }

    async fn summary(&self, min_nodes: usize) -> String {
        let scope = WaitScope::all().with_min_nodes(min_nodes);
        let report = self.publisher.wait(scope, ms(1000)).await.unwrap();
        report.to_string()
    }
}

async fn with_a_model() -> Bed {
    let bed = Bed::new();
    bed.settle(Model::of(["x"])).await;
    bed
}

/// Each kind of scope, for the nodes `a` and `b` of the group `edge`.
fn scopes() -> [WaitScope<String>; 3] {
    [
        WaitScope::all(),
        WaitScope::groups(["edge".to_owned()]),
        WaitScope::nodes(["a", "b"]),
    ]
}

#[tokio::test(start_paused = true)]
async fn a_wait_without_nodes_is_accepted_only_with_a_minimum_of_zero() {
    for scope in scopes() {
        let bed = with_a_model().await;
        let optional = scope.clone().with_min_nodes(0);
        let report = bed.publisher.wait(optional, ms(250)).await.unwrap();
        assert!(report.is_accepted());
        assert_eq!((report.missing_nodes(), bed.elapsed()), (0, ms(0)));
        assert_eq!(report.to_string(), "no node is connected");

        let scope = scope.with_min_nodes(1);
        let report = bed.publisher.wait(scope, ms(250)).await.unwrap();
        assert!(!report.is_accepted());
        assert_eq!((report.missing_nodes(), bed.elapsed()), (1, ms(250)));
        let summary = report.to_string();
        assert!(
            summary.starts_with("no node is connected; 1 node missing"),
            "{summary}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_covers_the_nodes_of_a_new_group_that_connect_one_by_one() {
    for scope in scopes() {
        let bed = with_a_model().await;
        let waiting = bed.start_wait(scope.with_min_nodes(2)).await;
        sleep(ms(1000)).await;
        bed.node_acks(1, "edge", "a").await;
        sleep(ms(1000)).await;
        bed.stream_opens(2, "edge", "b");
        sleep(ms(1000)).await;
        assert!(!waiting.is_finished(), "b has not ACKed");

        bed.stream_settles(2, "edge", bed.generation("edge"));
        let report = waiting.await.unwrap();
        assert_eq!(outcomes(&report), ["edge/a ACKed", "edge/b ACKed"]);
        assert!(report.is_accepted());
        assert_eq!(bed.elapsed(), ms(3000));
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_covers_more_nodes_than_its_minimum_and_has_one_deadline() {
    let bed = with_a_model().await;
    let waiting = bed.start_wait(WaitScope::all().with_min_nodes(1)).await;
    sleep(ms(4050)).await;
    bed.stream_opens(2, "inner", "b");
    bed.node_acks(1, "edge", "a").await;
    let report = waiting.await.unwrap();
    assert_eq!(outcomes(&report), ["edge/a ACKed", "inner/b pending"]);
    assert_eq!((report.missing_nodes(), bed.elapsed()), (0, ms(10_000)));
}

#[tokio::test(start_paused = true)]
async fn connected_nodes_satisfy_the_minimum_immediately_even_without_a_deadline() {
    let bed = with_a_model().await;
    bed.node_acks(1, "edge", "a").await;
    let scope = WaitScope::all().with_min_nodes(1);
    let report = bed.publisher.wait(scope, Duration::MAX).await.unwrap();
    assert_eq!(report.to_string(), "ACKed by 1 of 1 node");
    assert!(report.is_accepted());
    assert_eq!(bed.elapsed(), ms(0));
}

#[tokio::test(start_paused = true)]
async fn a_report_with_missing_nodes_has_the_answers_of_the_connected_ones() {
    for scope in scopes() {
        let bed = with_a_model().await;
        bed.node_acks(1, "edge", "a").await;
        bed.node_acks(2, "edge", "b").await;
        bed.publisher.update(Model::of(["y"])).unwrap();
        let waiting = bed.start_wait(scope.with_min_nodes(5)).await;
        sleep(ms(1000)).await;
        bed.stream_settles(1, "edge", bed.generation("edge"));
        let report = waiting.await.unwrap();
        assert!(!report.is_accepted());
        assert_eq!(
            report.to_string(),
            r#"ACKed by 1 of 2 nodes; 3 nodes missing; pending: "b""#
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_ack_of_the_previous_model_does_not_count_while_nodes_are_missing() {
    let bed = with_a_model().await;
    bed.node_acks(1, "edge", "a").await;
    bed.publisher.update(Model::of(["y"])).unwrap();
    let scope = WaitScope::all().with_min_nodes(2);
    // The deadline precedes the end of the debounce.
    let report = bed.publisher.wait(scope, ms(50)).await.unwrap();
    assert_eq!(
        report.to_string(),
        r#"ACKed by 0 of 1 node; 1 node missing; not yet translated for "edge"; pending: "a""#
    );
}

#[tokio::test(start_paused = true)]
async fn only_distinct_connected_nodes_of_the_scope_count() {
    let bed = with_a_model().await;
    bed.node_acks(1, "edge", "a").await;
    bed.node_acks(2, "edge", "a").await;
    bed.node_acks(3, "inner", "a").await;
    bed.node_acks(4, "edge", "b").await;
    bed.stream_closes(4, "edge");
    // The two nodes with the ID `a` are different proxies, unless the scope identifies nodes by their IDs.
    for (scope, missing) in scopes().into_iter().zip([0, 1, 1]) {
        let report = bed.publisher.wait(scope.with_min_nodes(2), ms(250)).await;
        assert_eq!(report.unwrap().missing_nodes(), missing);
    }
}

#[tokio::test(start_paused = true)]
async fn a_denial_is_reported_whether_or_not_nodes_are_missing() {
    let bed = with_a_model().await;
    bed.node_acks(1, "edge", "a").await;
    bed.publisher.update(Model::numbered(0..0)).unwrap();
    let denial = r#"not published for "edge" (denied by a gate: mass deletion denied"#;
    let summary = bed.summary(2).await;
    let with_missing = format!("1 node missing; {denial}");
    assert!(summary.starts_with(&with_missing), "{summary}");
    let summary = bed.summary(1).await;
    assert!(summary.starts_with(denial), "{summary}");
}

#[tokio::test(start_paused = true)]
async fn a_wait_for_missing_nodes_fails_when_the_loop_ends() {
    let bed = with_a_model().await;
    let scope = WaitScope::all().with_min_nodes(1);
    let end_loop = async {
        sleep(ms(150)).await;
        bed.task.abort();
    };
    let (result, ()) = tokio::join!(bed.publisher.wait(scope, ms(10_000)), end_loop);
    assert_matches!(result, Err(WaitError::Closed(_)));
    assert_eq!(bed.elapsed(), ms(150));
}

#[tokio::test(start_paused = true)]
async fn the_summary_names_the_nodes_that_have_not_acked() {
    let bed = with_a_model().await;
    bed.node_acks(1, "edge", "good").await;
    bed.node_nacks(2, "edge", "bad", "no room").await;
    bed.stream_opens(3, "edge", "gone");
    for view in 4..9 {
        bed.stream_opens(view, "edge", &format!("slow-{view}"));
    }
    let waiting = bed.start_wait(WaitScope::all()).await;
    bed.stream_closes(3, "edge");
    assert_eq!(
        waiting.await.unwrap().to_string(),
        "ACKed by 1 of 8 nodes; NACKed by \"bad\" (envoy.config.cluster.v3.Cluster: no room); \
         pending: \"slow-4\", \"slow-5\", \"slow-6\" and 2 more; disconnected: \"gone\""
    );
}

#[tokio::test(start_paused = true)]
async fn the_summary_of_a_large_fleet_with_long_texts_is_one_short_line() {
    let bed = with_a_model().await;
    let long = |end: u64| format!("{}{end}", "é\n\u{1b}[2J".repeat(200));
    for number in 0..20 {
        bed.node_nacks(number, "edge", &long(number), &long(0))
            .await;
        bed.stream_opens(100 + number, "edge", &long(100 + number));
        bed.stream_opens(200 + number, "edge", &long(200 + number));
        bed.node_acks(300 + number, &long(number), "denied").await;
    }
    let denied = Change::config().in_groups((0..20).map(long));
    let empty = Model::numbered(0..0);
    bed.publisher.update_with(empty, denied).unwrap();
    let waiting = bed.start_wait(WaitScope::all()).await;
    for number in 0..20 {
        bed.stream_closes(200 + number, "edge");
    }
    let summary = waiting.await.unwrap().to_string();
    assert_eq!(summary.matches("and 17 more").count(), 4, "{summary}");
    assert!(summary.len() <= 2000, "{summary}");
    assert!(!summary.contains(char::is_control), "{summary}");
}
