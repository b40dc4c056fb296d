use std::assert_matches;
use std::cell::Cell;

use std::time::Duration;

use portolan_core::{NodeHash, Published, ResourceError, SnapshotWriter, StreamErrorKind};

use super::*;

#[test]
fn a_stream_loads_the_newest_publication_of_its_group() {
    let (writer, reader) = cache();
    let (a, b) = (Stream::open(&reader, "a"), Stream::open(&reader, "b"));
    let _ = writer.set(&key("a"), snapshot("1"));
    let _ = writer.set(&key("a"), snapshot("2"));
    assert_eq!(a.body().as_deref(), Some("2"));
    assert_eq!(b.body(), None);
}

#[test]
fn a_group_without_a_snapshot_differs_from_one_with_an_empty_snapshot() {
    let (writer, reader) = cache();
    let stream = Stream::open(&reader, "a");
    assert!(stream.view.load().is_none());
    let _ = writer.set(&key("a"), Snapshot::empty());
    assert!(stream.view.load().unwrap().snapshot().is_empty());
}

#[test]
fn a_reconnecting_node_receives_the_newest_publication() {
    let (writer, reader) = cache();
    let _ = writer.set(&key("a"), snapshot("1"));
    drop(Stream::open(&reader, "a"));
    let _ = writer.set(&key("a"), snapshot("2"));
    let _ = writer.set(&key("a"), snapshot("3"));
    assert_eq!(Stream::open(&reader, "a").body().as_deref(), Some("3"));
}

#[test]
fn streams_of_the_same_node_are_independent() {
    let (writer, reader) = cache();
    let (first, second) = (Stream::open(&reader, "a"), Stream::open(&reader, "a"));
    assert_eq!(writer.streams(&key("a")), 2);
    let _ = writer.set(&key("a"), snapshot("1"));
    drain(&reader);
    assert_eq!((first.wakes(), second.wakes()), (1, 1));
    drop(first);
    let _ = second.view.load();
    let _ = writer.set(&key("a"), snapshot("2"));
    drain(&reader);
    assert_eq!(second.wakes(), 2);
    assert_eq!(second.body().as_deref(), Some("2"));
    assert_eq!(writer.streams(&key("a")), 1);
}

#[test]
fn equal_content_does_not_create_a_publication() {
    let (writer, reader) = cache();
    let stream = Stream::open(&reader, "a");
    let first = writer.set(&key("a"), snapshot("1"));
    drain(&reader);
    let _ = stream.view.load();
    let again = writer.set(&key("a"), snapshot("1"));
    drain(&reader);
    assert_matches!(first, Published::Changed(_));
    assert_eq!(again, Published::Unchanged(first.generation()));
    assert_eq!(stream.wakes(), 1);
}

#[test]
fn equal_content_preserves_the_existing_value() {
    let (writer, _) = cache();
    let first = snapshot("1");
    let _ = writer.set(&key("a"), first.clone());
    let _ = writer.set(&key("a"), snapshot("1"));
    assert_eq!(writer.get(&key("a")).unwrap().id(), first.id());
}

#[test]
fn a_changed_label_is_stored_but_wakes_no_stream() {
    let labelled = |content: &str, label: &str| {
        let mut builder = builder(content);
        builder.set_label(CLUSTER, label);
        builder.build()
    };
    let (writer, reader) = cache();
    let stream = Stream::open(&reader, "a");
    let _ = writer.set(&key("a"), snapshot("0"));
    let published = writer.set(&key("a"), labelled("1", "v1"));
    drain(&reader);
    let before = stream.view.load().unwrap();
    for label in ["v2", "v3"] {
        let again = writer.set(&key("a"), labelled("1", label));
        drain(&reader);
        assert_eq!(again, Published::Unchanged(published.generation()));
    }
    assert_eq!(stream.wakes(), 1);
    let after = stream.view.load().unwrap();
    assert_eq!(after.snapshot().version_info(&CLUSTER), "v3");
    assert_eq!(after.generation(), before.generation());
    assert_eq!(
        after.type_generation(&CLUSTER),
        before.type_generation(&CLUSTER)
    );
    let next = writer.set(&key("a"), labelled("2", "v3"));
    assert_eq!(next.generation(), published.generation().next());
}

#[test]
fn c299_a_changed_ttl_creates_a_publication_with_the_same_content() {
    let living = |seconds| {
        let mut builder = Snapshot::builder();
        let cluster = Resource::builder(CLUSTER, "c", &b"1"[..]);
        builder
            .insert(cluster.ttl(Duration::from_secs(seconds)))
            .unwrap();
        builder.build()
    };
    let (writer, reader) = cache();
    let stream = Stream::open(&reader, "a");
    let first = writer.set(&key("a"), living(60));
    drain(&reader);
    let _ = stream.view.load();
    let second = writer.set(&key("a"), living(5));
    drain(&reader);
    assert_eq!(second, Published::Changed(first.generation().next()));
    assert_eq!(stream.wakes(), 2);
    let loaded = stream.view.load().unwrap();
    assert_eq!(loaded.type_generation(&CLUSTER), first.generation());
    let again = writer.set(&key("a"), living(5));
    assert_eq!(again, Published::Unchanged(second.generation()));
    let cluster = loaded.snapshot().lookup(&CLUSTER, "c").present().unwrap();
    assert_eq!(cluster.ttl(), Some(Duration::from_secs(5)));
}

#[test]
fn clearing_a_group_keeps_its_streams_open_without_waking_them() {
    let (writer, reader) = cache();
    let stream = Stream::open(&reader, "a");
    let first = writer.set(&key("a"), snapshot("1"));
    drain(&reader);
    let _ = stream.view.load();

    writer.clear(&key("a"));
    drain(&reader);
    assert_eq!(stream.wakes(), 1);
    assert!(stream.view.load().is_none());
    assert_eq!(writer.get(&key("a")).map(|s| s.len()), None);
    assert_eq!(writer.groups(), ["a"]);

    let second = writer.set(&key("a"), snapshot("1"));
    drain(&reader);
    assert_eq!(second, Published::Changed(first.generation().next()));
    assert_eq!(stream.wakes(), 2);
    assert_eq!(stream.body().as_deref(), Some("1"));
}

#[test]
fn a_publication_that_is_cleared_before_its_announcement_wakes_no_stream() {
    let (writer, reader) = cache();
    let stream = Stream::open(&reader, "a");
    let _ = writer.set(&key("a"), snapshot("1"));
    writer.clear(&key("a"));
    drain(&reader);
    assert_eq!(stream.wakes(), 0);
    let _ = writer.set(&key("a"), snapshot("2"));
    drain(&reader);
    assert_eq!(stream.wakes(), 1);
}

#[test]
fn an_update_preserves_the_other_resources() {
    let (writer, _) = cache();
    let _ = writer.set(&key("a"), snapshot("1"));
    let upsert = |builder: &mut SnapshotBuilder| {
        builder.upsert(Resource::builder(CLUSTER, "d", &b"x"[..]))?;
        Ok::<_, ResourceError>(())
    };
    let published = writer.update(&key("a"), upsert).unwrap();
    assert_matches!(published, Some(Published::Changed(_)));
    assert_eq!(
        names(&writer.get(&key("a")).unwrap()),
        ["c".into(), "d".into()]
    );
    let again = writer.update(&key("a"), upsert).unwrap();
    assert_matches!(again, Some(Published::Unchanged(_)));
}

#[test]
fn an_update_is_repeated_if_another_publication_was_first() {
    let (writer, _) = cache();
    let _ = writer.set(&key("a"), snapshot("1"));
    let mut calls = 0;
    let overtaken = writer.update(&key("a"), |builder| {
        calls += 1;
        if calls == 1 {
            // The closure can use the cache, because no lock is held.
            let _ = writer.set(&key("a"), snapshot("2"));
        }
        builder.upsert(Resource::builder(CLUSTER, "d", &b"x"[..]))?;
        Ok::<_, ResourceError>(())
    });
    assert_eq!(overtaken.unwrap().map(|p| p.generation().get()), Some(3));
    assert_eq!(calls, 2);
    let held = writer.get(&key("a")).unwrap();
    assert_eq!((body(&held).as_str(), held.len()), ("2", 2));
}

#[test]
fn an_update_that_changes_nothing_repeats_a_concurrent_one_with_older_data() {
    let (writer, _) = cache();
    let _ = writer.set(&key("a"), snapshot("1"));
    let data = Cell::new("2");
    let copy = |builder: &mut SnapshotBuilder| {
        builder.upsert(Resource::builder(CLUSTER, "c", data.get().as_bytes()))?;
        Ok::<_, ResourceError>(())
    };
    let overtaken = writer.update(&key("a"), |builder| {
        copy(builder)?;
        if data.replace("1") == "2" {
            writer.update(&key("a"), copy)?;
        }
        Ok::<_, ResourceError>(())
    });
    assert_eq!(body(&writer.get(&key("a")).unwrap()), "1");
    assert_matches!(overtaken, Ok(Some(Published::Unchanged(_))));
}

#[test]
fn an_update_without_a_snapshot_publishes_nothing() {
    let (writer, reader) = cache();
    let _stream = Stream::open(&reader, "b");
    for group in ["a", "b"] {
        let published = writer.update(&key(group), |_| Ok::<_, ResourceError>(()));
        assert_eq!(published, Ok(None));
        assert!(writer.get(&key(group)).is_none());
    }
}

#[test]
fn a_failed_update_publishes_nothing() {
    let (writer, _) = cache();
    let _ = writer.set(&key("a"), snapshot("1"));
    let failed = writer.update(&key("a"), |builder| {
        builder.remove(&CLUSTER, "c");
        builder
            .upsert(Resource::builder(CLUSTER, "", &b""[..]))
            .map(drop)
    });
    assert_matches!(failed, Err(ResourceError::Unnamed { .. }));
    assert_eq!(body(&writer.get(&key("a")).unwrap()), "1");
}

#[test]
fn a_group_exists_while_it_has_a_snapshot_or_streams() {
    let (writer, reader) = cache();
    let stream = Stream::open(&reader, "streams");
    let _ = writer.set(&key("data"), snapshot("1"));
    assert_eq!(writer.groups(), ["data", "streams"]);
    assert_eq!((writer.total_groups(), writer.total_streams()), (2, 1));
    drop(stream);
    assert_eq!(writer.groups(), ["data"]);
    writer.clear(&key("data"));
    writer.clear(&key("missing"));
    assert_eq!((writer.total_groups(), writer.total_streams()), (0, 0));
}

#[test]
fn generations_do_not_decrease_after_a_group_was_freed() {
    let (writer, _) = cache();
    let first = writer.set(&key("a"), snapshot("1"));
    writer.clear(&key("a"));
    assert_eq!(writer.total_groups(), 0);
    let second = writer.set(&key("a"), snapshot("1"));
    assert_eq!(second, Published::Changed(first.generation().next()));
}

#[test]
fn a_freed_group_is_removed_from_the_queue() {
    let (writer, reader) = cache();
    let stream = Stream::open(&reader, "a");
    let _ = writer.set(&key("a"), snapshot("1"));
    drop(stream);
    assert_eq!(reader.announce(0), Announced::More);
    writer.clear(&key("a"));
    assert_eq!(reader.announce(0), Announced::All);
}

#[test]
fn the_writer_implements_snapshot_writer() {
    let (writer, _) = cache();
    let writer: Arc<dyn SnapshotWriter<String>> = Arc::new(writer);
    let published = writer.set(&key("a"), snapshot("1"));
    assert_eq!(published.generation().get(), 1);
    assert_eq!(
        writer.get(&key("a")).map(|s| body(&s)).as_deref(),
        Some("1")
    );
    assert_eq!(writer.groups(), ["a"]);
    writer.clear(&key("a"));
    assert!(writer.groups().is_empty());
}

#[test]
fn a_group_key_can_have_any_type_and_a_node_hash_can_return_an_error() {
    #[derive(Debug)]
    struct ByTenant;

    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    struct Tenant(u32);

    impl NodeHash for ByTenant {
        type Key = Tenant;

        fn key(&self, _: &Node, peer: &Peer) -> Result<Tenant, portolan_core::StreamError> {
            let tenant = peer.identity().and_then(|id| id.parse().ok());
            let unknown = || portolan_core::StreamError::denied("the certificate names no tenant");
            tenant.map(Tenant).ok_or_else(unknown)
        }
    }

    let (writer, reader) = SnapshotCache::new(ByTenant).split();
    let open = |peer| reader.open(&node("a"), &peer, Waker::noop().clone());
    let error = open(Peer::unknown()).unwrap_err();
    assert_eq!(error.kind(), StreamErrorKind::Denied);
    assert!(writer.groups().is_empty());
    let _view = open(Peer::unknown().with_identity("7")).unwrap();
    assert_eq!(writer.groups(), [Tenant(7)]);
}

#[test]
fn set_if_absent_publishes_only_while_the_group_has_no_snapshot() {
    let (writer, reader) = cache();
    let stream = Stream::open(&reader, "a");
    assert!(writer.set_if_absent(&key("a"), snapshot("1")).is_some());
    assert!(writer.set_if_absent(&key("a"), snapshot("2")).is_none());
    assert_eq!(stream.body().as_deref(), Some("1"));
    writer.clear(&key("a"));
    assert!(writer.set_if_absent(&key("a"), snapshot("3")).is_some());
    assert_eq!(stream.body().as_deref(), Some("3"));
}

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "the cache has no threads, but its users do"
)]
fn set_if_absent_never_replaces_a_concurrent_publication() {
    for _ in 0..200 {
        let (writer, reader) = cache();
        std::thread::scope(|scope| {
            scope.spawn(|| writer.set_if_absent(&key("a"), snapshot("old")));
            scope.spawn(|| writer.set(&key("a"), snapshot("new")));
        });
        assert_eq!(Stream::open(&reader, "a").body().as_deref(), Some("new"));
    }
}
