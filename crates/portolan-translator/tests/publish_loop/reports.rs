//! Tests the contents of reports.

use std::assert_matches;
use std::sync::Arc;

use portolan_core::SnapshotWriter;
use portolan_core::well_known::CLUSTER;
use portolan_translator::{
    Gate, GateError, MalformedResource, Outcome, Proposal, PublishLoopBuilder, Stage,
};
use tokio::task::yield_now;
use tokio::time::{advance, sleep};

use crate::bed::{Bed, Latch, Model, Opener, ms};

#[tokio::test(start_paused = true)]
async fn a_report_lists_changes_by_type_and_name() {
    let bed = Bed::new();
    bed.node_connects("edge");
    bed.settle(Model::of(["a", "b"])).await;
    let first = bed.report("edge");
    assert_eq!(first.diff.len(), 1);
    assert_eq!(first.diff[0].added().to_string(), "2 (a, b)");
    assert_eq!(first.diff[0].before(), None);

    bed.settle(Model::of(["b", "c"])).await;
    let second = bed.report("edge");
    let clusters = &second.diff[0];
    assert_eq!(*clusters.type_url(), CLUSTER);
    assert_eq!(clusters.added().to_string(), "1 (c)");
    assert_eq!(clusters.removed().to_string(), "1 (a)");
    assert_eq!(clusters.changed().total(), 0);
    assert_eq!(clusters.before(), Some(first.diff[0].after()));
    let shown = bed
        .cache
        .get(&"edge".to_owned())
        .unwrap()
        .version_info(&CLUSTER);
    assert_eq!(*clusters.after(), shown);
}

#[tokio::test(start_paused = true)]
async fn a_report_limits_names_but_counts_all_changes() {
    let bed = Bed::with(|builder| builder.with_reported_names(2));
    bed.node_connects("edge");
    bed.settle(Model::numbered(0..1000)).await;
    let report = bed.report("edge");
    let added = report.diff[0].added();
    assert_eq!((added.total(), added.first().len()), (1000, 2));
}

#[tokio::test(start_paused = true)]
async fn a_report_contains_the_duration_of_each_stage() {
    let (bed, latch) = (Bed::new(), Opener::default());
    bed.node_connects("edge");
    bed.settle(Model::of(["a"])).await;
    sleep(ms(1)).await;
    bed.publisher.update(Model::hanging(&latch)).unwrap();
    yield_now().await;
    advance(ms(100)).await;
    bed.translations_begin(2).await;
    advance(ms(70)).await;
    latch.open();
    bed.publisher.flush().await.unwrap();
    let times = bed.report("edge").times;
    assert_eq!((times.wait, times.translate), (ms(100), ms(70)));
    assert_eq!((times.gates, times.publish), (ms(0), ms(0)));
    assert_eq!(times.total(), ms(170));
}

#[derive(Debug)]
struct Blocking(Arc<Latch>);

impl Gate<String> for Blocking {
    fn check(&self, _: &Proposal<'_, String>) -> Result<(), GateError> {
        self.0.hold();
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_timeout_in_a_gate_is_reported_for_the_gate() {
    let opener = Opener::default();
    let latch = opener.latch();
    let gate = Blocking(Arc::clone(&latch));
    let bed = Bed::with(|builder| builder.with_deadline(ms(500)).with_gate(gate));
    bed.node_connects("edge");
    bed.publisher.update(Model::of(["a"])).unwrap();
    latch.holds_one().await;
    advance(ms(500)).await;
    bed.publisher.flush().await.unwrap();
    let report = bed.report("edge");
    assert_matches!(
        report.outcome,
        Outcome::TimedOut {
            stage: Stage::Gates,
            ..
        }
    );
    assert_eq!(
        (report.times.translate, report.times.gates),
        (ms(0), ms(500))
    );
    assert_eq!(bed.served("edge"), None);
}

/// Other control planes publish resources that cannot be decoded, and ignore the error.
#[tokio::test(start_paused = true)]
async fn b64_an_invalid_protobuf_body_is_denied_and_named() {
    let bed = Bed::new();
    bed.node_connects("edge");
    bed.settle(Model::of(["good"])).await;
    bed.settle(Model::torn()).await;
    assert_eq!(bed.served("edge").unwrap(), ["good"]);
    let report = bed.report("edge");
    let Outcome::Denied(refusal) = &report.outcome else {
        panic!("{:?}", report.outcome);
    };
    let found: &MalformedResource = refusal.reason().downcast_ref().unwrap();
    assert_eq!(found.name().as_str(), "torn");
}

#[tokio::test(start_paused = true)]
async fn the_check_of_bodies_can_be_disabled() {
    let bed = Bed::with(PublishLoopBuilder::with_unchecked_bodies);
    bed.node_connects("edge");
    bed.settle(Model::torn()).await;
    assert_eq!(bed.served("edge").unwrap(), ["torn"]);
}

#[tokio::test(start_paused = true)]
async fn after_a_failure_the_same_publication_is_still_current() {
    let bed = Bed::new();
    bed.node_connects("edge");
    bed.settle(Model::of(["good"])).await;
    let published = bed.report("edge").outcome.generation();
    bed.settle(Model::failing()).await;
    assert_eq!(bed.report("edge").outcome.generation(), None);
    bed.settle(Model::of(["good"])).await;
    let again = bed.report("edge");
    assert_matches!(again.outcome, Outcome::Unchanged { .. });
    assert_eq!(again.outcome.generation(), published);
}
