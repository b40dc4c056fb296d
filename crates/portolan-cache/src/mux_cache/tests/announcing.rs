use portolan_core::Announced;

use super::*;
use crate::test_waker::Wakes;
use crate::{LinearCache, SnapshotCache};

fn waker(wakes: &Arc<Wakes>) -> Waker {
    Waker::from(Arc::clone(wakes))
}

fn drain(mux: &MuxCache, budget: usize) -> usize {
    let mut calls = 1;
    while mux.announce(budget) == Announced::More {
        calls += 1;
    }
    calls
}

#[test]
fn parts_with_outdated_streams_share_the_budget() {
    let ([a, b, c], mux) = union();
    drain(&mux, 100);
    let _ = [&a, &b, &c].map(Own::budgets);
    a.note(1_000);
    c.note(1_000);
    assert_eq!(mux.announce(100), Announced::More);
    assert_eq!([&a, &b, &c].map(Own::budgets), [vec![50], vec![], vec![50]]);
    assert_eq!(drain(&mux, 100), 19);
    assert_eq!([&a, &c].map(Own::unannounced), [0, 0]);
}

#[test]
fn parts_alternate_if_the_budget_is_small() {
    let ([a, b, c], mux) = union();
    drain(&mux, 100);
    for part in [&a, &b, &c] {
        part.note(2);
    }
    assert_eq!(mux.announce(0), Announced::More);
    for left in [[1, 2, 2], [1, 1, 2], [1, 1, 1], [0, 1, 1]] {
        assert_eq!(mux.announce(1), Announced::More);
        assert_eq!([&a, &b, &c].map(Own::unannounced), left);
    }
    assert_eq!(drain(&mux, 1), 2);
}

#[test]
fn each_part_wakes_the_announcer_and_has_at_most_one_waker() {
    let ([a, b], mux) = union();
    let wakes = Arc::default();
    for round in 1..=10 {
        mux.register_announcer(waker(&wakes));
        mux.register_announcer(waker(&wakes));
        drain(&mux, 1);
        let part = [&a, &b][round % 2];
        part.note(3);
        assert_eq!(wakes.count(), round, "once, although it registered twice");
        drain(&mux, 1);
        assert_eq!(part.unannounced(), 0);
        assert!(a.announcers() <= 1 && b.announcers() <= 1);
    }
}

#[test]
fn a_change_between_registering_and_announcing_is_not_lost() {
    let ([a, _], mux) = union();
    let wakes = Arc::default();
    // The first change happens before the first announcement.
    mux.register_announcer(waker(&wakes));
    a.note(1);
    assert_eq!(wakes.count(), 1);
    mux.register_announcer(waker(&wakes));
    a.note(1);
    assert_eq!(mux.announce(10), Announced::All);
    assert_eq!(a.unannounced(), 0);
    a.note(1);
    assert_eq!(wakes.count(), 2);
}

#[test]
fn each_part_can_wake_a_stream() {
    let (config, config_reader) = SnapshotCache::new(portolan_core::NodeId::default()).split();
    let (writer, reader) = LinearCache::new(ENDPOINT).split();
    let mut mux = MuxCache::builder();
    let part = mux.part("config", Arc::new(config_reader));
    mux.otherwise([part]);
    let part = mux.part("endpoints", Arc::new(reader));
    mux.route(ENDPOINT, [part]);
    let mux = mux.build();
    let wakes = Arc::default();
    let node = Arc::new(Node::new("n"));
    let mut view = mux.open(&node, &Peer::unknown(), waker(&wakes)).unwrap();
    let subscribed = ["a".into()];
    view.subscription_changed(&portolan_core::SubscriptionChange::new(
        &ENDPOINT,
        &subscribed,
        &[],
        false,
    ));
    let _ = config.set(&"n".to_owned(), clusters(&["a"]));
    drain(&mux, 1);
    assert_eq!(wakes.count(), 1);
    let _ = view.load();
    let _ = writer.upsert(resource(&ENDPOINT, "a", "1")).unwrap();
    drain(&mux, 1);
    assert_eq!(wakes.count(), 2);
    let _ = view.load();
    let _ = writer.upsert(resource(&ENDPOINT, "b", "1")).unwrap();
    drain(&mux, 1);
    assert_eq!(
        wakes.count(),
        2,
        "the stream is not subscribed to this name"
    );
}
