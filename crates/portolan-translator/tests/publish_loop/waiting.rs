//! Tests `Publisher::wait`. The tests report the events of streams to the tracker, as a cache does.

use std::assert_matches;

use portolan_core::internal::GroupProgress;
use portolan_core::{DeliverySink, Generation, Node, Settlement, ViewId};
use portolan_translator::{
    Change, NodeOutcome, Outcome, Publishing, WaitError, WaitReport, WaitScope,
};
use tokio::task::{JoinHandle, yield_now};
use tokio::time::{advance, sleep};

use crate::bed::{Bed, Model, Opener, ms};

impl Bed {
    pub(crate) fn stream_opens(&self, view: u64, group: &str, node: &str) {
        self.node_connects(group);
        let (group, node) = (group.to_owned(), Node::new(node));
        self.tracker.opened(&group, ViewId::new(view), &node);
    }

    pub(crate) fn stream_closes(&self, view: u64, group: &str) {
        self.tracker.closed(&group.to_owned(), ViewId::new(view));
    }

    pub(crate) fn stream_settles(&self, view: u64, group: &str, generation: Generation) {
        let progress = GroupProgress {
            settlement: Some(Settlement::new(generation, false)),
            ..GroupProgress::default()
        };
        self.tracker
            .turn_ended(&group.to_owned(), ViewId::new(view), &progress);
    }

    pub(crate) fn generation(&self, group: &str) -> Generation {
        self.report(group).outcome.generation().unwrap()
    }

    /// Starts a wait with a deadline of ten seconds.
    pub(crate) async fn start_wait(
        &self,
        scope: WaitScope<String>,
    ) -> JoinHandle<WaitReport<String>> {
        let publisher = self.publisher.clone();
        let waiting = tokio::spawn(async move { publisher.wait(scope, ms(10_000)).await.unwrap() });
        yield_now().await;
        waiting
    }
}

pub(crate) fn outcomes(waited: &WaitReport<String>) -> Vec<String> {
    let nodes = waited.nodes();
    nodes
        .map(|(group, node, outcome)| format!("{group}/{node} {outcome}"))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_wait_that_needs_no_node_returns_at_once() {
    let bed = Bed::new();
    bed.publisher.serve_group(&"edge".to_owned());
    bed.settle(Model::of(["a"])).await;
    bed.publisher.update(Model::of(["b"])).unwrap();
    let waited = bed
        .publisher
        .wait(WaitScope::all().with_min_nodes(0), ms(10_000))
        .await
        .unwrap();
    assert_eq!(waited.groups().count(), 0);
    assert!(waited.is_accepted());
    assert_eq!(bed.elapsed(), ms(0));
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_when_the_last_node_has_settled() {
    let bed = Bed::new();
    bed.stream_opens(1, "edge", "a");
    bed.stream_opens(2, "edge", "b");
    bed.publisher.update(Model::of(["x"])).unwrap();
    let waiting = bed.start_wait(WaitScope::all()).await;
    bed.publisher.flush().await.unwrap();
    bed.stream_settles(1, "edge", bed.generation("edge"));
    sleep(ms(500)).await;
    assert!(!waiting.is_finished());
    bed.stream_settles(2, "edge", bed.generation("edge"));
    let waited = waiting.await.unwrap();
    assert_eq!(outcomes(&waited), ["edge/a ACKed", "edge/b ACKed"]);
    let edge = waited.get(&"edge".to_owned()).unwrap();
    assert_eq!(
        edge.publishing(),
        Publishing::Published(bed.generation("edge"))
    );
    assert!(waited.is_accepted());
    assert_eq!(bed.elapsed(), ms(500));
}

#[tokio::test(start_paused = true)]
async fn at_the_deadline_the_wait_returns_the_current_state() {
    let bed = Bed::new();
    for (view, node) in ["a", "b", "c"].into_iter().enumerate() {
        bed.stream_opens(view as u64, "edge", node);
    }
    bed.publisher.update(Model::of(["x"])).unwrap();
    let waiting = bed.start_wait(WaitScope::all()).await;
    bed.publisher.flush().await.unwrap();
    bed.stream_settles(0, "edge", bed.generation("edge"));
    bed.stream_closes(1, "edge");
    let waited = waiting.await.unwrap();
    assert_eq!(
        outcomes(&waited),
        ["edge/a ACKed", "edge/b disconnected", "edge/c pending"]
    );
    assert!(!waited.is_accepted());
    assert_eq!(bed.elapsed(), ms(10_000));
}

#[tokio::test(start_paused = true)]
async fn a_wait_for_an_unchanged_model_uses_the_existing_publication() {
    let bed = Bed::new();
    bed.stream_opens(1, "edge", "a");
    bed.settle(Model::of(["x"])).await;
    bed.stream_settles(1, "edge", bed.generation("edge"));
    bed.publisher.update(Model::of(["x"])).unwrap();
    let waited = bed
        .publisher
        .wait(WaitScope::all(), ms(10_000))
        .await
        .unwrap();
    assert_matches!(bed.report("edge").outcome, Outcome::Unchanged { .. });
    assert_eq!(outcomes(&waited), ["edge/a ACKed"]);
    assert_eq!(
        bed.elapsed(),
        ms(100),
        "the wait takes only as long as the debounce"
    );
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_not_published_does_not_delay_the_wait() {
    let bed = Bed::new();
    bed.stream_opens(1, "edge", "a");
    bed.settle(Model::of(["x"])).await;
    bed.publisher.update(Model::numbered(0..0)).unwrap();
    let waited = bed
        .publisher
        .wait(WaitScope::all(), ms(10_000))
        .await
        .unwrap();
    let failed: Vec<_> = waited.not_published().collect();
    assert_eq!(failed.len(), 1);
    let (group, edge) = failed[0];
    assert_eq!(
        (group.as_str(), edge.publishing()),
        ("edge", Publishing::NotPublished)
    );
    assert_matches!(edge.report().unwrap().outcome, Outcome::Denied(_));
    assert_eq!(edge.nodes().count(), 0);
    assert!(!waited.is_accepted());
    assert_eq!(bed.elapsed(), ms(100));
}

#[tokio::test(start_paused = true)]
async fn a_group_not_translated_before_the_deadline_is_pending() {
    let (bed, latch) = (Bed::new(), Opener::default());
    bed.stream_opens(1, "edge", "a");
    bed.publisher.update(Model::hanging(&latch)).unwrap();
    let waiting = tokio::spawn({
        let publisher = bed.publisher.clone();
        async move { publisher.wait(WaitScope::all(), ms(300)).await.unwrap() }
    });
    bed.translations_begin(1).await;
    advance(ms(300)).await;
    let waited = waiting.await.unwrap();
    let edge = waited.get(&"edge".to_owned()).unwrap();
    assert_eq!(edge.publishing(), Publishing::Pending);
    assert!(edge.report().is_none());
    assert_eq!(outcomes(&waited), ["edge/a pending"]);
}

#[tokio::test(start_paused = true)]
async fn without_a_model_a_group_is_not_published() {
    let bed = Bed::new();
    bed.stream_opens(1, "edge", "a");
    let waited = bed
        .publisher
        .wait(WaitScope::all(), ms(10_000))
        .await
        .unwrap();
    let edge = waited.get(&"edge".to_owned()).unwrap();
    assert_eq!(edge.publishing(), Publishing::NotPublished);
    assert!(edge.report().is_none());
    assert_eq!(bed.elapsed(), ms(0));
}

#[tokio::test(start_paused = true)]
async fn an_ack_of_a_newer_publication_counts() {
    let bed = Bed::new();
    bed.stream_opens(1, "edge", "a");
    bed.publisher.update(Model::of(["x"])).unwrap();
    let waiting = bed.start_wait(WaitScope::all()).await;
    bed.publisher.flush().await.unwrap();
    bed.settle(Model::of(["y"])).await;
    assert!(!waiting.is_finished());
    let newer = bed.generation("edge");
    bed.stream_settles(1, "edge", newer);
    let waited = waiting.await.unwrap();
    let (_, _, outcome) = waited.nodes().next().unwrap();
    assert_matches!(outcome, NodeOutcome::Superseded { by, .. } if *by == newer);
    assert!(waited.is_accepted());
}

#[tokio::test(start_paused = true)]
async fn a_failure_of_a_later_model_does_not_affect_the_wait() {
    let bed = Bed::new();
    bed.stream_opens(1, "edge", "a");
    bed.settle(Model::of(["x"])).await;
    let published = bed.generation("edge");
    bed.publisher.update(Model::of(["y"])).unwrap();
    let waiting = bed.start_wait(WaitScope::all()).await;
    // The loop publishes the model that the wait is for, and fails with the next one, before the wait reads the
    // reports.
    advance(ms(100)).await;
    bed.until_served("edge", &["y"]).await;
    bed.settle(Model::failing()).await;
    let newer = published.next();
    bed.stream_settles(1, "edge", newer);
    let waited = waiting.await.unwrap();
    let edge = waited.get(&"edge".to_owned()).unwrap();
    assert_eq!(edge.publishing(), Publishing::Published(newer));
    assert_eq!(outcomes(&waited), ["edge/a ACKed"]);
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_an_unaffected_group_uses_its_existing_publication() {
    let bed = Bed::new();
    bed.stream_opens(1, "edge", "a");
    bed.settle(Model::of(["x"])).await;
    bed.stream_settles(1, "edge", bed.generation("edge"));
    let change = Change::config().in_groups(["inner".to_owned()]);
    bed.publisher.update_with(Model::of(["y"]), change).unwrap();
    let waited = bed
        .publisher
        .wait(WaitScope::all(), ms(10_000))
        .await
        .unwrap();
    assert_eq!(outcomes(&waited), ["edge/a ACKed"]);
    assert_eq!(bed.elapsed(), ms(0));
}

#[tokio::test(start_paused = true)]
async fn the_wait_returns_an_error_when_the_loop_ends() {
    let bed = Bed::new();
    bed.stream_opens(1, "edge", "a");
    bed.publisher.update(Model::of(["x"])).unwrap();
    let publisher = bed.publisher.clone();
    let waiting = tokio::spawn(async move { publisher.wait(WaitScope::all(), ms(10_000)).await });
    bed.task.abort();
    assert_matches!(waiting.await.unwrap(), Err(WaitError::Closed(_)));
    let again = bed.publisher.wait(WaitScope::all(), ms(1)).await;
    assert_matches!(again, Err(WaitError::Closed(_)));
}
