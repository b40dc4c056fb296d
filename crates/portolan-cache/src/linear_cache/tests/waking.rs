use std::task::Wake;

use portolan_core::ViewId;
use portolan_core::well_known::CLUSTER;

use super::*;
use crate::linear_cache::streams::{MAX_BEHIND, MAX_NAMED};
use crate::subscription::MAX_WATCHED;

#[test]
fn publishing_wakes_the_announcer_but_no_stream() {
    let (writer, reader) = cache_of(&["a"]);
    let stream = Stream::of(&reader, &["a"]);
    let announcer = Arc::new(Wakes::default());
    for body in ["2", "3"] {
        reader.register_announcer(Waker::from(Arc::clone(&announcer)));
        let _ = writer.upsert(resource("a", body)).unwrap();
    }
    assert_eq!(announcer.count(), 1, "the streams are already queued");
    assert_eq!(stream.wakes(), 0);
    drain(&reader);
    assert_eq!(stream.wakes(), 1);
}

#[test]
fn a_change_without_subscribers_does_not_wake_the_announcer() {
    let (writer, reader) = cache_of(&["a"]);
    let _stream = Stream::of(&reader, &["a"]);
    let announcer = Arc::new(Wakes::default());
    reader.register_announcer(Waker::from(Arc::clone(&announcer)));
    let _ = writer.upsert(resource("b", "1")).unwrap();
    assert_eq!(announcer.count(), 0);
}

#[test]
fn a_change_wakes_only_streams_with_a_matching_subscription() {
    let (writer, reader) = cache_of(&["a", "b", "c"]);
    let subscriptions: [&[&str]; 6] = [&["a"], &["b"], &["a", "b"], &["absent"], &["*"], &[]];
    let streams = subscriptions.map(|subscribed| Stream::of(&reader, subscribed));
    let wakes = || streams.each_ref().map(Stream::wakes);
    let _ = writer.upsert(resource("a", "2")).unwrap();
    drain(&reader);
    assert_eq!(wakes(), [1, 0, 1, 0, 1, 0]);
    for stream in &streams {
        let _ = stream.view.load();
    }
    let _ = writer.remove("b");
    drain(&reader);
    assert_eq!(wakes(), [1, 1, 2, 0, 2, 0]);
    let _ = writer.upsert(resource("absent", "1")).unwrap();
    drain(&reader);
    assert_eq!(
        wakes(),
        [1, 1, 2, 1, 2, 0],
        "a woken stream is not woken again before it loads"
    );
}

#[test]
fn a_change_wakes_subscribers_of_old_and_new_aliases_and_globs() {
    let url =
        |last: &str| format!("xdstp://a/envoy.config.endpoint.v3.ClusterLoadAssignment/{last}");
    let (writer, reader) = cache_of(&["a"]);
    let _ = writer.upsert(resource("b", "1").alias("x")).unwrap();
    let _ = writer.upsert(resource(&url("d/b"), "1")).unwrap();
    let globs = [url("d/*"), url("*"), url("e/*?k=v")];
    let subscriptions: [&[&str]; 5] = [&["x"], &["y"], &[&globs[0]], &[&globs[1]], &[&globs[2]]];
    let streams = subscriptions.map(|subscribed| Stream::of(&reader, subscribed));
    let woken = || {
        drain(&reader);
        streams.each_ref().map(|stream| {
            let _ = stream.view.load();
            stream.wakes()
        })
    };
    let _ = writer.upsert(resource("a", "2")).unwrap();
    assert_eq!(woken(), [0, 0, 0, 0, 0]);
    let _ = writer.upsert(resource("b", "2").alias("y")).unwrap();
    assert_eq!(woken(), [1, 1, 0, 0, 0]);
    let _ = writer.upsert(resource("b", "3").alias("y")).unwrap();
    assert_eq!(woken(), [1, 2, 0, 0, 0]);
    let _ = writer.remove("b");
    assert_eq!(woken(), [1, 3, 0, 0, 0]);
    let _ = writer.upsert(resource(&url("d/c"), "1")).unwrap();
    assert_eq!(woken(), [1, 3, 1, 0, 0]);
    let _ = writer.remove(url("d/b"));
    assert_eq!(woken(), [1, 3, 2, 0, 0]);
    let _ = writer.upsert(resource(&url("e/c?k=v"), "1")).unwrap();
    assert_eq!(woken(), [1, 3, 2, 0, 1]);
}

/// A stream that gets a wildcard counts as outdated between its two locks. A label can be set at this moment.
#[test]
fn a_label_does_not_remove_the_streams_from_the_queue() {
    let (writer, reader) = cache_of(&["a", "b"]);
    let stream = Stream::of(&reader, &["a"]);
    let _ = writer.upsert(resource("b", "2")).unwrap();
    writer.store().streams().set_broad(ViewId::new(0), true);
    writer.set_label("v1");
    let _ = writer.upsert(resource("a", "2")).unwrap();
    drain(&reader);
    assert_eq!(stream.wakes(), 1);
}

#[test]
fn equal_resources_wake_no_stream() {
    let (writer, reader) = cache_of(&["a", "b"]);
    let streams = [Stream::of(&reader, &["a"]), Stream::of(&reader, &["*"])];
    let _ = writer.upsert(resource("a", "1")).unwrap();
    let _ = writer.remove("c");
    let _ = writer
        .replace_all(["b", "a"].map(|name| resource(name, "1")))
        .unwrap();
    writer.set_label("v9");
    drain(&reader);
    assert_eq!(streams.each_ref().map(Stream::wakes), [0, 0]);
}

#[test]
fn replacing_all_resources_wakes_only_subscribers_of_changed_ones() {
    let (writer, reader) = cache_of(&["a", "b", "c"]);
    let streams = ["a", "b", "c", "d"].map(|name| Stream::of(&reader, &[name]));
    let next = [resource("a", "1"), resource("b", "2"), resource("d", "1")];
    let _ = writer.replace_all(next).unwrap();
    drain(&reader);
    assert_eq!(streams.each_ref().map(Stream::wakes), [0, 1, 1, 1]);
}

#[test]
fn a_stream_is_woken_once_until_it_loads_and_not_if_it_is_up_to_date() {
    let (writer, reader) = cache_of(&["a"]);
    let (lazy, eager) = (Stream::of(&reader, &["a"]), Stream::of(&reader, &["a"]));
    for body in ["2", "3"] {
        let _ = writer.upsert(resource("a", body)).unwrap();
        let _ = eager.view.load();
        drain(&reader);
    }
    assert_eq!((lazy.wakes(), eager.wakes()), (1, 0));
    assert_eq!(lazy.look(), [("a".to_owned(), "3".to_owned())]);
}

#[test]
fn changes_of_unsubscribed_names_do_not_wake_a_stream() {
    let (writer, reader) = cache_of(&["a", "b"]);
    let mut stream = Stream::of(&reader, &["a", "b"]);
    stream.change_subscription(&[], &["a"], false);
    let _ = writer.upsert(resource("a", "2")).unwrap();
    drain(&reader);
    assert_eq!(stream.wakes(), 0);
    stream.change_subscription(&[], &[], true);
    stream.change_subscription(&[], &[], false);
    let _ = stream.view.load();
    let before = stream.wakes();
    let _ = writer.upsert(resource("a", "3")).unwrap();
    drain(&reader);
    assert_eq!(stream.wakes(), before, "the wildcard has ended");
    let _ = writer.upsert(resource("b", "3")).unwrap();
    drain(&reader);
    assert_eq!(
        stream.wakes(),
        before + 1,
        "the subscription by name continues"
    );
}

#[test]
fn a_change_before_the_subscription_is_not_missed() {
    let (writer, reader) = cache_of(&["a"]);
    let subscriptions: [fn(&mut Stream); 3] = [
        |stream| stream.change_subscription(&["a"], &[], false),
        |stream| stream.change_subscription(&[], &[], true),
        |stream| {
            stream.change_subscription(&["b"], &[], false);
            stream.change_subscription(&["a"], &["b"], false);
        },
    ];
    for (round, subscribe) in subscriptions.iter().enumerate() {
        let mut stream = Stream::of(&reader, &[]);
        let _ = writer
            .upsert(resource("a", &format!("changed {round}")))
            .unwrap();
        subscribe(&mut stream);
        assert_eq!(stream.wakes(), 1);
        drain(&reader);
        assert_eq!(stream.wakes(), 1);
    }
    let mut narrowing = Stream::of(&reader, &["*"]);
    let _ = writer.upsert(resource("a", "again")).unwrap();
    narrowing.change_subscription(&["a"], &[], false);
    drain(&reader);
    assert_eq!(narrowing.wakes(), 1, "the wake-up was still pending");
}

#[test]
fn subscriptions_to_other_types_are_ignored() {
    let (writer, reader) = cache_of(&["a"]);
    let mut stream = Stream::of(&reader, &[]);
    let added = names(&["a"]);
    let view = &mut stream.view;
    view.subscription_changed(&SubscriptionChange::new(&CLUSTER, &added, &[], true));
    let _ = writer.upsert(resource("a", "2")).unwrap();
    drain(&reader);
    assert_eq!(stream.wakes(), 0);
}

#[test]
fn the_first_publication_wakes_all_streams() {
    let (writer, reader) = cache();
    let streams = [Stream::of(&reader, &["a"]), Stream::of(&reader, &["*"])];
    let wakes = || streams.each_ref().map(Stream::wakes);
    let _ = writer.remove("a");
    writer.set_label("v1");
    drain(&reader);
    assert_eq!(wakes(), [0, 0]);
    let _ = writer.replace_all([]).unwrap();
    drain(&reader);
    assert_eq!(wakes(), [1, 1], "an empty set is published as well");
    for stream in &streams {
        assert_eq!(stream.look(), []);
    }
    writer.clear();
    drain(&reader);
    assert_eq!(wakes(), [1, 1]);
    let _ = writer.upsert(resource("b", "1")).unwrap();
    drain(&reader);
    assert_eq!(wakes(), [2, 2]);
}

#[test]
fn the_budget_limits_wake_ups_and_all_kinds_of_streams_share_it() {
    let (writer, reader) = cache_of(&["a", "b"]);
    let hot: Vec<_> = (0..200).map(|_| Stream::of(&reader, &["a"])).collect();
    let broad: Vec<_> = (0..200).map(|_| Stream::of(&reader, &["*"])).collect();
    let cold = Stream::of(&reader, &["b"]);
    let woken = |streams: &[Stream]| streams.iter().map(Stream::wakes).sum::<usize>();
    for name in ["a", "b"] {
        let _ = writer.upsert(resource(name, "2")).unwrap();
    }
    assert_eq!(reader.announce(100), Announced::More);
    assert_eq!(woken(&hot) + woken(&broad) + cold.wakes(), 100);
    assert_eq!(cold.wakes(), 1);
    assert!(woken(&hot) > 30 && woken(&broad) > 30);
    drain(&reader);
    assert_eq!((woken(&hot), woken(&broad), cold.wakes()), (200, 200, 1));
}

#[test]
fn a_stream_with_very_many_names_is_woken_by_every_change() {
    let (writer, reader) = cache_of(&["a"]);
    let many: Vec<_> = (0..=MAX_WATCHED).map(|n| n.to_string()).collect();
    let many: Vec<_> = many.iter().map(String::as_str).collect();
    let (most, more) = (&many[1..], &many[..]);
    let streams = [Stream::of(&reader, most), Stream::of(&reader, more)];
    let _ = writer.upsert(resource("a", "2")).unwrap();
    drain(&reader);
    assert_eq!(streams.each_ref().map(Stream::wakes), [0, 1]);
}

#[test]
fn a_publication_with_very_many_changes_wakes_all_streams() {
    let (writer, reader) = cache_of(&["a"]);
    let stream = Stream::of(&reader, &["a"]);
    let change = |count: usize, body: &str| {
        let edited = writer.batch(|edit| {
            (0..count).try_for_each(|n| edit.upsert(resource(&n.to_string(), body)).map(drop))
        });
        let _ = edited.unwrap();
        drain(&reader);
    };
    change(MAX_NAMED, "1");
    assert_eq!(stream.wakes(), 0);
    change(MAX_NAMED + 1, "2");
    assert_eq!(stream.wakes(), 1);
}

#[test]
fn an_unaffected_stream_is_woken_occasionally_to_release_old_sets() {
    let (writer, reader) = cache_of(&["a"]);
    let stream = Stream::of(&reader, &["a"]);
    let (step, mut changes) = (MAX_NAMED / 2, 0);
    while stream.wakes() == 0 {
        let edited = writer.batch(|edit| {
            let mut others = (0..step).map(|n| resource(&n.to_string(), &changes.to_string()));
            others.try_for_each(|resource| edit.upsert(resource).map(drop))
        });
        let _ = edited.unwrap();
        drain(&reader);
        changes += step;
        assert!(changes <= 2 * MAX_BEHIND, "the stream keeps its old set");
    }
    assert!(changes > MAX_BEHIND, "it was woken after {changes}");
}

#[test]
fn wakers_run_outside_all_locks_and_may_panic() {
    /// A waker that uses the cache, like the one of an inline executor.
    struct Inline(LinearCacheWriter, LinearCacheReader);

    impl Wake for Inline {
        fn wake(self: Arc<Self>) {
            let _ = self.0.upsert(resource("a", "inline")).unwrap();
            let mut stream = Stream::of(&self.1, &["a"]);
            stream.change_subscription(&["b"], &["a"], false);
            panic!("a panic in the waker");
        }
    }

    let (writer, reader) = cache_of(&["a"]);
    let inline = Waker::from(Arc::new(Inline(writer.clone(), reader.clone())));
    let node = Arc::new(Node::new("node"));
    let mut view = reader.open(&node, &Peer::unknown(), inline).unwrap();
    let subscribed = names(&["a"]);
    view.subscription_changed(&SubscriptionChange::new(&ENDPOINT, &subscribed, &[], false));
    let other = Stream::of(&reader, &["a"]);
    let _ = writer.upsert(resource("a", "2")).unwrap();
    drain(&reader);
    assert_eq!(other.wakes(), 1);
    assert_eq!(other.look(), [("a".to_owned(), "inline".to_owned())]);
}
