//! One worker translates many groups, one after the other.

use std::assert_matches;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use portolan_core::{GroupObserver, Node, Peer, SnapshotBuilder};
use portolan_translator::internal::{GroupWatch, PublishLoop};
use portolan_translator::{BoxError, Change, Outcome, Publisher};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::{JoinHandle, spawn_blocking, yield_now};
use tokio::time::advance;

use crate::bed::ms;
use crate::memory_cache::MemoryCache;

const DEADLINE: Duration = ms(500);

/// A loop with a concurrency of 1, whose translations last until the test ends them. The model is a number.
struct Stepped {
    publisher: Publisher<u32, String>,
    watch: GroupWatch<String>,
    task: JoinHandle<()>,
    begun: UnboundedReceiver<Translation>,
}

/// A running translation. It returns when this value is dropped.
struct Translation {
    group: String,
    model: u32,
    panic: mpsc::Sender<()>,
}

impl Stepped {
    /// Starts the translation of the model 1 for the groups `g00`, `g01`, …, whose nodes have one address.
    fn start(groups: usize) -> Self {
        let (begin, begun) = unbounded_channel();
        let translate = move |model: &u32, group: &String, _: &mut SnapshotBuilder| {
            let (panic, end) = mpsc::channel();
            drop(begin.send(Translation {
                group: group.clone(),
                model: *model,
                panic,
            }));
            assert!(end.recv().is_err(), "a bug in the translator");
            Ok::<_, BoxError>(())
        };
        let (watch, watched) = GroupWatch::channel();
        let (publisher, publish_loop) =
            PublishLoop::builder(translate, Arc::new(MemoryCache::default()), watched)
                .with_concurrency(1)
                .with_deadline(DEADLINE)
                .build();
        let stepped = Self {
            publisher,
            watch,
            task: publish_loop.spawn(),
            begun,
        };
        for number in 0..groups {
            stepped.node_connects(&format!("g{number:02}"), 1);
        }
        stepped.publisher.update(1).unwrap();
        stepped
    }

    fn node_connects(&self, group: &str, host: u8) {
        let peer = Peer::unknown().with_address(([127, 0, 0, host], 1).into());
        self.watch
            .first_node(&group.to_owned(), &Node::new("node"), &peer);
    }

    async fn next(&mut self) -> Translation {
        self.begun.recv().await.unwrap()
    }

    /// Lets this number of translations return.
    async fn pass(&mut self, translations: usize) {
        for _ in 0..translations {
            self.next().await;
        }
    }

    fn is_current(&self, group: &str) -> bool {
        let report = self.publisher.last_report(&group.to_owned());
        report.is_some_and(|report| report.is_current())
    }
}

/// Advances the clock, and lets the loop read its timers and updates.
async fn let_loop_run(time: Duration) {
    advance(time).await;
    for _ in 0..3 {
        yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_change_waits_only_for_the_running_translation_of_a_large_one() {
    let mut bed = Stepped::start(50);
    bed.pass(50).await;
    bed.publisher.flush().await.unwrap();
    bed.publisher.update(2).unwrap();
    bed.pass(5).await;
    let running = bed.next().await;

    let small = Change::endpoints().in_groups(["g40".to_owned()]);
    bed.publisher.update_with(3, small).unwrap();
    let_loop_run(ms(0)).await;
    let_loop_run(ms(100)).await;
    drop(running);
    let passing = bed.next().await;
    assert_eq!((&*passing.group, passing.model), ("g40", 3));
    drop(passing);
    let rest = bed.next().await;
    assert_eq!((&*rest.group, rest.model), ("g06", 3));
}

#[tokio::test(start_paused = true)]
async fn the_new_group_of_another_client_passes_the_queued_groups_of_one_client() {
    let mut bed = Stepped::start(50);
    bed.pass(5).await;
    let running = bed.next().await;
    bed.node_connects("other", 2);
    let_loop_run(ms(0)).await;
    drop(running);
    let first = bed.next().await.group;
    let second = bed.next().await.group;
    assert!(first == "other" || second == "other", "{first}, {second}");
}

#[tokio::test(start_paused = true)]
async fn each_translation_of_a_worker_has_the_whole_deadline() {
    let mut bed = Stepped::start(3);
    let first = bed.next().await;
    let_loop_run(DEADLINE - ms(1)).await;
    drop(first);
    let hanging = bed.next().await;
    let_loop_run(DEADLINE - ms(1)).await;
    assert!(bed.is_current("g00"));
    assert!(bed.publisher.last_report(&hanging.group).is_none());

    // Another worker takes the rest of the queue.
    let_loop_run(ms(1)).await;
    bed.pass(1).await;
    bed.publisher.flush().await.unwrap();
    let report = bed.publisher.last_report(&hanging.group).unwrap();
    assert_matches!(report.outcome, Outcome::TimedOut { .. });
    assert!(bed.is_current("g02"));
}

#[tokio::test(start_paused = true)]
async fn a_panic_ends_only_one_translation_of_a_worker() {
    let mut bed = Stepped::start(3);
    bed.pass(1).await;
    bed.next().await.panic.send(()).unwrap();
    bed.pass(1).await;
    bed.publisher.flush().await.unwrap();
    let report = bed.publisher.last_report(&"g01".to_owned()).unwrap();
    assert_matches!(report.outcome, Outcome::Panicked { .. });
    assert!(bed.is_current("g00") && bed.is_current("g02"));
}

#[tokio::test(start_paused = true)]
async fn a_result_does_not_wait_for_a_batch_behind_a_hanging_translation() {
    let mut bed = Stepped::start(50);
    bed.pass(1).await;
    let second = bed.next().await;
    while !bed.is_current("g00") {
        yield_now().await;
    }
    // The loop has taken one result, and now waits for a batch.
    drop(second);
    let _hanging = bed.next().await;
    let_loop_run(ms(5)).await;
    assert!(bed.is_current("g01"));
}

#[tokio::test(start_paused = true)]
async fn the_workers_of_a_dropped_loop_begin_no_further_translation() {
    let mut bed = Stepped::start(3);
    let running = bed.next().await;
    bed.task.abort();
    assert!(bed.task.await.is_err());
    drop(running);
    drop(bed.publisher);
    // The channel closes when the last worker drops the translator.
    assert!(bed.begun.recv().await.is_none());
}

#[test]
fn other_work_gets_the_only_blocking_thread_during_a_large_change() {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime
        .enable_time()
        .start_paused(true)
        .max_blocking_threads(1);
    runtime.build().unwrap().block_on(async {
        let mut bed = Stepped::start(50);
        let first = bed.next().await;
        let other_work = spawn_blocking(|| ());
        let_loop_run(ms(10)).await;
        drop(first);
        let _second = bed.next().await;
        assert!(other_work.is_finished());
    });
}
