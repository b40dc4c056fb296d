//! The threads on which a translator runs.

use std::cell::RefCell;
use std::collections::HashSet;
use std::hint::black_box;
use std::sync::{Arc, Barrier, mpsc};
use std::thread;

use portolan_core::SnapshotBuilder;
use portolan_translator::internal::{PublishLoop, WatchedGroups};
use portolan_translator::{BoxError, Publisher};
use tokio::runtime::Handle;
use tokio::sync::mpsc::{Sender, channel};
use tokio::task::JoinSet;

use crate::memory_cache::MemoryCache;

fn start(run: impl Fn() + Send + Sync + 'static) -> Publisher<(), String> {
    let translate = move |(): &(), _: &String, _: &mut SnapshotBuilder| {
        run();
        Ok::<_, BoxError>(())
    };
    let cache = Arc::new(MemoryCache::default());
    let (publisher, publish_loop) =
        PublishLoop::builder(translate, cache, WatchedGroups::none()).build();
    publish_loop.spawn();
    publisher.serve_group(&"edge".to_owned());
    publisher
}

#[tokio::test(start_paused = true)]
async fn consecutive_translations_use_one_thread_although_the_runtime_has_many() {
    let barrier = Arc::new(Barrier::new(8));
    let mut other_work = JoinSet::new();
    for _ in 0..8 {
        let barrier = Arc::clone(&barrier);
        other_work.spawn_blocking(move || barrier.wait());
    }
    other_work.join_all().await;

    let (used, threads) = mpsc::channel();
    let publisher = start(move || used.send(thread::current().id()).unwrap());
    for _ in 0..20 {
        publisher.validate((), ["edge".to_owned()]).await.unwrap();
        publisher.publish(()).await.unwrap();
    }
    assert_eq!(threads.try_iter().collect::<HashSet<_>>().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_translator_can_block_on_a_task_of_the_runtime() {
    let (answered, answers) = mpsc::channel();
    let publisher = start(move || {
        let answer = Handle::current().block_on(tokio::spawn(async { 7 }));
        answered.send(answer.unwrap()).unwrap();
    });
    publisher.publish(()).await.unwrap();
    assert_eq!(answers.try_recv(), Ok(7));
}

#[tokio::test(start_paused = true)]
async fn a_translator_has_a_larger_stack_than_the_threads_of_the_runtime() {
    let publisher = start(|| {
        black_box(&mut [0_u8; 3 << 20]);
    });
    assert_eq!(publisher.publish(()).await.unwrap().iter().count(), 1);
}

#[tokio::test]
async fn the_threads_end_with_the_loop() {
    thread_local!(static ALIVE: RefCell<Option<Sender<()>>> = const { RefCell::new(None) });
    let (alive, mut ended) = channel(1);
    let publisher = start(move || ALIVE.set(Some(alive.clone())));
    publisher.publish(()).await.unwrap();
    drop(publisher);
    assert_eq!(ended.recv().await, None);
}
