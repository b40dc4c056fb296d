use std::assert_matches;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use portolan_translator::{Outcome, PublishObserver, PublishReport, Stage};
use tokio::task::yield_now;
use tokio::time::{advance, sleep};

use crate::bed::{Bed, Model, Opener, ms};

fn panicked(report: &PublishReport) -> Option<(Stage, &str)> {
    match &report.outcome {
        Outcome::Panicked { stage, message, .. } => Some((*stage, message)),
        _ => None,
    }
}

#[tokio::test(start_paused = true)]
async fn after_an_error_the_last_known_good_snapshot_is_kept() {
    let bed = Bed::new();
    bed.node_connects("edge");
    bed.settle(Model::of(["good"])).await;
    bed.settle(Model::failing()).await;
    assert_eq!(bed.served("edge").unwrap(), ["good"]);
    let report = bed.report("edge");
    assert_matches!(report.outcome, Outcome::TranslateFailed(_));
    assert!(report.outcome.to_string().contains("no such backend"));

    bed.settle(Model::of(["better"])).await;
    assert_eq!(bed.served("edge").unwrap(), ["better"]);
}

#[tokio::test(start_paused = true)]
async fn after_a_panic_the_last_known_good_snapshot_is_kept() {
    let bed = Bed::new();
    bed.node_connects("edge");
    bed.settle(Model::of(["good"])).await;
    bed.settle(Model::panicking()).await;
    assert_eq!(bed.served("edge").unwrap(), ["good"]);
    let report = bed.report("edge");
    assert_eq!(
        panicked(&report),
        Some((Stage::Translate, "index out of bounds"))
    );

    bed.settle(Model::of(["better"])).await;
    assert_eq!(bed.served("edge").unwrap(), ["better"]);
}

/// Publishes the cluster `good`, and lets the translation of the next model time out.
async fn timed_out(latch: &Opener) -> Bed {
    let bed = Bed::with(|builder| builder.with_deadline(ms(500)));
    bed.node_connects("edge");
    bed.settle(Model::of(["good"])).await;
    bed.publisher.update(Model::hanging(latch)).unwrap();
    advance(ms(100)).await;
    bed.translations_begin(2).await;
    advance(ms(500)).await;
    bed.publisher.flush().await.unwrap();
    bed
}

#[tokio::test(start_paused = true)]
async fn after_a_timeout_the_last_known_good_snapshot_is_kept() {
    let latch = Opener::default();
    let bed = timed_out(&latch).await;
    assert_matches!(bed.report("edge").outcome,
        Outcome::TimedOut { stage: Stage::Translate, deadline, .. } if deadline == ms(500));
    assert_eq!(bed.served("edge").unwrap(), ["good"]);
}

#[tokio::test(start_paused = true)]
async fn a_late_result_is_published_if_there_is_no_newer_one() {
    let latch = Opener::default();
    let bed = timed_out(&latch).await;
    latch.open();
    bed.until_served("edge", &["hanging"]).await;
    yield_now().await;
    assert!(bed.report("edge").is_current());
}

#[tokio::test(start_paused = true)]
async fn a_late_result_is_discarded_after_a_newer_translation() {
    let latch = Opener::default();
    let bed = timed_out(&latch).await;
    bed.publisher.update(Model::failing()).unwrap();
    bed.publisher.flush().await.unwrap();
    latch.open();
    sleep(ms(1000)).await;
    assert_eq!(bed.served("edge").unwrap(), ["good"]);
    assert_matches!(bed.report("edge").outcome, Outcome::TranslateFailed(_));
}

#[tokio::test(start_paused = true)]
async fn hanging_translations_use_a_limited_number_of_threads() {
    let bed = Bed::with(|builder| builder.with_deadline(ms(500)).with_concurrency(1));
    let latch = Opener::default();
    bed.node_connects("edge");
    for _ in 0..2 {
        bed.publisher.update(Model::hanging(&latch)).unwrap();
        advance(ms(100)).await;
        bed.translations_begin(1).await;
        advance(ms(500)).await;
        bed.publisher.flush().await.unwrap();
        assert_matches!(bed.report("edge").outcome, Outcome::TimedOut { .. });
    }
    bed.publisher.update(Model::of(["good"])).unwrap();
    bed.publisher.flush().await.unwrap();
    assert_matches!(bed.report("edge").outcome, Outcome::NotTried);

    latch.open();
    bed.until_served("edge", &["good"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_cache_that_panics_is_reported() {
    let bed = Bed::new();
    bed.node_connects("edge");
    bed.cache.panics.store(true, Ordering::Relaxed);
    bed.settle(Model::of(["a"])).await;
    let report = bed.report("edge");
    assert_eq!(
        panicked(&report),
        Some((Stage::Publish, "the cache is broken"))
    );

    bed.cache.panics.store(false, Ordering::Relaxed);
    bed.settle(Model::of(["a"])).await;
    assert_eq!(bed.served("edge").unwrap(), ["a"]);
}

#[derive(Debug, Default)]
struct Recorder(Mutex<Vec<(String, bool)>>);

impl PublishObserver<String> for Recorder {
    fn reported(&self, group: &String, report: &PublishReport) {
        let mut reports = self.0.lock().unwrap();
        reports.push((group.clone(), report.is_current()));
    }
}

#[tokio::test(start_paused = true)]
async fn the_observer_gets_every_report() {
    let reports = Arc::new(Recorder::default());
    let bed = Bed::with(|builder| builder.with_observer(reports.clone()));
    bed.node_connects("edge");
    bed.settle(Model::of(["a"])).await;
    bed.settle(Model::failing()).await;
    let expected = [("edge".to_owned(), true), ("edge".to_owned(), false)];
    assert_eq!(*reports.0.lock().unwrap(), expected);
}

#[derive(Debug)]
struct Panics;

impl PublishObserver<String> for Panics {
    fn reported(&self, _: &String, _: &PublishReport) {
        panic!("bug in an observer");
    }
}

#[tokio::test(start_paused = true)]
async fn the_loop_continues_after_a_panic_of_an_observer() {
    let bed = Bed::with(|builder| builder.with_observer(Arc::new(Panics)));
    bed.node_connects("edge");
    bed.settle(Model::of(["a"])).await;
    bed.settle(Model::of(["b"])).await;
    assert_eq!(bed.served("edge").unwrap(), ["b"]);
}
