//! The debounce of calls that wait for their result.

use std::sync::Arc;

use portolan_core::SnapshotBuilder;
use portolan_translator::internal::{PublishLoop, WatchedGroups};
use portolan_translator::tracked::{Reader, Table, Tables, Tracked};
use portolan_translator::{BoxError, Change, DebounceConfig, Extent};
use tokio::time::{Instant, sleep, timeout};

use crate::bed::{Bed, Model, ms};
use crate::memory_cache::MemoryCache;

/// Publishes a first model for the group `edge`, so that the next change has to wait.
async fn busy(bed: Bed) -> Bed {
    bed.node_connects("edge");
    bed.settle(Model::of(["first"])).await;
    bed.translated();
    bed
}

#[tokio::test(start_paused = true)]
async fn an_awaited_publish_uses_the_short_times_but_not_the_endpoint_translator() {
    let endpoints = |_: &Model, _: &String, _: &mut SnapshotBuilder| Ok::<_, BoxError>(());
    let bed = busy(Bed::with(|builder| {
        builder.with_endpoint_translator(endpoints)
    }))
    .await;
    for name in ["a", "b", "c"] {
        bed.publisher.publish(Model::of([name])).await.unwrap();
        assert_eq!(bed.served("edge").unwrap(), [name]);
        assert_eq!(bed.report("edge").extent, Extent::Everything);
    }
    assert_eq!(bed.elapsed(), ms(30));

    bed.settle(Model::of(["updated and flushed"])).await;
    assert_eq!(bed.elapsed(), ms(130));
}

#[tokio::test(start_paused = true)]
async fn an_explicit_debounce_applies_to_an_awaited_publish() {
    let bed = busy(Bed::with(|builder| {
        builder.with_debounce(DebounceConfig::default())
    }))
    .await;
    bed.publisher.publish(Model::of(["a"])).await.unwrap();
    assert_eq!(bed.elapsed(), ms(100));
}

#[tokio::test(start_paused = true)]
async fn an_awaited_publish_takes_pending_updates_with_it() {
    let bed = busy(Bed::new()).await;
    bed.publisher.update(Model::of(["a"])).unwrap();
    sleep(ms(20)).await;
    let elsewhere = Change::config().in_groups(["other".to_owned()]);
    bed.publisher
        .publish_with(Model::of(["a"]), elsewhere)
        .await
        .unwrap();
    bed.publisher.flush().await.unwrap();
    assert_eq!(bed.served("edge").unwrap(), ["a"]);
    assert_eq!(bed.elapsed(), ms(20));
}

#[tokio::test(start_paused = true)]
async fn concurrent_calls_share_the_result_of_the_newest_model() {
    let bed = busy(Bed::new()).await;
    let later = async {
        sleep(ms(5)).await;
        bed.publisher.publish(Model::failing()).await
    };
    let (valid, invalid) = tokio::join!(bed.publisher.publish(Model::of(["a"])), later);
    assert!(valid.is_err() && invalid.is_err());
    assert_eq!(bed.translated().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_publish_still_publishes() {
    let bed = busy(Bed::new()).await;
    assert!(
        timeout(ms(1), bed.publisher.publish(Model::of(["a"])))
            .await
            .is_err()
    );
    sleep(ms(20)).await;
    assert_eq!(bed.served("edge").unwrap(), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn an_awaited_edit_uses_the_short_times() {
    const PORTS: Table<u16> = Table::new("ports");
    fn group(_: &String, model: &Reader, _: &mut SnapshotBuilder) -> Result<(), BoxError> {
        model.get(PORTS, "web").ok_or("no port")?;
        Ok(())
    }
    let cache = Arc::new(MemoryCache::default());
    let (publisher, publish_loop) =
        PublishLoop::builder(Tracked::new(group), cache, WatchedGroups::none()).build();
    publish_loop.spawn();
    publisher.serve_group(&"edge".to_owned());

    let began = Instant::now();
    for port in [1, 2] {
        publisher
            .edit(|model| model.insert(PORTS, "web", port))
            .await
            .unwrap();
    }
    let fallible = |model: &mut Tables| {
        model.insert(PORTS, "web", "3".parse::<u16>()?);
        Ok(())
    };
    publisher.try_edit(fallible).await.unwrap();
    assert_eq!(began.elapsed(), ms(20));
}
