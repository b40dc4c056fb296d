//! A response with changes waits until the previous one of its type was read, and for nothing else.

use std::assert_matches;
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, SECRET};
use portolan_engine::{Event, Transitions};
use portolan_testkit::{Pair, PlainClient, Setup, TestSource, fixture};

/// A client that sends no ACKs, and has all clusters and the endpoints of one. A change of cluster `a` is in flight as
/// `n3`.
fn one_change_unread() -> (TestSource, Pair<PlainClient>) {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a"), fixture::endpoints("e", "1")]);
    let mut pair = Pair::new(PlainClient::sotw().without_acks(), &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&ENDPOINT, ["e"]);
    pair.drive();
    source.put([fixture::static_cluster("a").revision(2)]);
    pair.drive();
    pair.skip();
    (source, pair)
}

#[test]
fn a_change_waits_while_the_previous_one_is_unread() {
    let (source, mut pair) = one_change_unread();
    source.put([fixture::static_cluster("a").revision(3)]);
    pair.drive();
    pair.expect_quiet();
    pair.client.ack(&CLUSTER);
    pair.drive();
    pair.expect(["> ACK CDS n3", "< CDS v3 n4 [a@3]"]);
}

#[test]
fn a_nack_shows_that_the_response_was_read() {
    let (source, mut pair) = one_change_unread();
    source.put([fixture::static_cluster("a").revision(3)]);
    pair.client.nack(&CLUSTER);
    pair.drive();
    pair.expect(["> NACK CDS n3", "< CDS v3 n4 [a@3]"]);
}

#[test]
fn of_five_quick_publications_only_the_newest_is_sent() {
    let (source, mut pair) = one_change_unread();
    for revision in 3..8 {
        source.put([fixture::static_cluster("a").revision(revision)]);
        pair.drive();
    }
    pair.expect_quiet();
    pair.client.ack(&CLUSTER);
    pair.drive();
    let newest = source.snapshot().unwrap();
    assert_eq!(
        pair.client.resources(&CLUSTER)["a"].version(),
        newest.set(&CLUSTER).unwrap().get("a").unwrap().version()
    );
    pair.expect(["> ACK CDS n3", "< CDS v3 n4 [a@3]"]);
}

#[test]
fn an_ack_of_a_later_response_shows_that_the_change_was_read() {
    let (source, mut pair) = one_change_unread();
    source.put([fixture::endpoints("e", "2")]);
    pair.drive();
    pair.expect(["< EDS v2 n4 [e@2]"]);
    source.put([fixture::static_cluster("a").revision(3)]);
    pair.drive();
    pair.expect_quiet();
    pair.client.ack(&ENDPOINT);
    pair.drive();
    pair.expect(["> ACK EDS n4", "< CDS v3 n5 [a@3]"]);
}

#[test]
fn an_ack_of_an_earlier_response_does_not_release_a_paced_change() {
    let (source, mut pair) = one_change_unread();
    source.put([fixture::static_cluster("a").revision(3)]);
    pair.client.answer(&CLUSTER, "1", None);
    pair.client.answer(&ENDPOINT, "2", None);
    pair.drive();
    pair.expect(["> ACK CDS n1", "> ACK EDS n2"]);
}

#[test]
fn a_paced_change_waits_five_seconds_at_most() {
    let (source, mut pair) = one_change_unread();
    pair.take_events();
    source.put([fixture::static_cluster("a").revision(3)]);
    pair.advance(Duration::from_millis(4_999));
    pair.expect_quiet();
    pair.advance(Duration::from_millis(1));
    pair.expect(["-- 5s", "< CDS v3 n4 [a@3]"]);
    let events = pair.take_events();
    assert_matches!(&events[..],
            [Event::Paced { type_url: paced }, Event::UnreadTooLong { type_url, .. }]
                if *paced == CLUSTER && *type_url == CLUSTER,
        "{events:?}");
}

#[test]
fn a_paced_type_is_reported_once_for_several_publications() {
    let (source, mut pair) = one_change_unread();
    pair.take_events();
    let paced = |pair: &mut Pair<PlainClient>| {
        let events = pair.take_events();
        let is_paced_event = |event: &&Event| matches!(event, Event::Paced { .. });
        events.iter().filter(is_paced_event).count()
    };
    for revision in 3..6 {
        source.put([fixture::static_cluster("a").revision(revision)]);
        pair.drive();
        assert!(pair.session().unwrap().is_paced());
    }
    assert_eq!(paced(&mut pair), 1);
    pair.client.ack(&CLUSTER);
    pair.drive();
    assert!(!pair.session().unwrap().is_paced());
    assert_eq!(paced(&mut pair), 0);
    source.put([fixture::static_cluster("a").revision(6)]);
    pair.drive();
    assert_eq!(paced(&mut pair), 1, "the next wait is reported again");
}

/// For example, a client that withholds the ACK of clusters because one never warms delays changes only once.
#[test]
fn after_an_unread_response_changes_wait_a_fifth_of_the_time_until_the_client_reads() {
    let (source, mut pair) = one_change_unread();
    pair.advance(Duration::from_secs(4));
    source.put([fixture::static_cluster("a").revision(3)]);
    pair.advance(Duration::from_secs(1));
    pair.expect(["-- 5s", "< CDS v3 n4 [a@3]"]);
    source.put([fixture::static_cluster("a").revision(4)]);
    pair.advance(Duration::from_millis(999));
    pair.expect_quiet();
    pair.advance(Duration::from_millis(1));
    pair.expect(["-- 6s", "< CDS v4 n5 [a@4]"]);
    pair.client.ack(&CLUSTER);
    for revision in [5, 6] {
        source.put([fixture::static_cluster("a").revision(revision)]);
        pair.drive();
    }
    pair.expect(["> ACK CDS n5", "< CDS v5 n6 [a@5]"]);
    pair.advance(Duration::from_millis(4_999));
    pair.expect_quiet();
    pair.advance(Duration::from_millis(1));
    pair.expect(["-- 11s", "< CDS v6 n7 [a@6]"]);
}

#[test]
fn changes_wait_the_full_time_again_after_the_client_read_a_late_response() {
    let (source, mut pair) = one_change_unread();
    source.put([
        fixture::endpoints("e", "2"),
        fixture::static_cluster("a").revision(3),
    ]);
    pair.advance(Duration::from_secs(5));
    pair.expect(["< EDS v2 n4 [e@2]", "-- 5s", "< CDS v3 n5 [a@3]"]);
    source.put([fixture::static_cluster("a").revision(4)]);
    pair.client.ack(&ENDPOINT);
    pair.advance(Duration::from_millis(4_999));
    pair.expect(["> ACK EDS n4"]);
    pair.advance(Duration::from_millis(1));
    pair.expect(["-- 10s", "< CDS v4 n6 [a@4]"]);
}

#[test]
fn a_request_for_a_secret_shows_that_the_cluster_which_uses_it_was_read() {
    let (source, mut pair) = one_change_unread();
    let with_secret = || fixture::static_cluster("b").uses_secret("s");
    pair.client.ack(&CLUSTER);
    source.put([with_secret()]);
    pair.drive();
    pair.skip();
    source.put([with_secret().revision(2)]);
    pair.drive();
    pair.expect_quiet();
    pair.client.subscribe(&SECRET, ["s"]);
    pair.drive();
    pair.expect(["> SDS [s] v= n=", "< CDS v4 n5 [a@2 b@2]"]);
}

#[test]
fn there_is_no_timer_unless_a_change_is_paced() {
    let (_, mut pair) = one_change_unread();
    pair.advance(Duration::from_mins(1));
    pair.expect_quiet();
    assert_eq!(pair.session().unwrap().poll_timeout(), None);
    assert!(
        !pair
            .take_events()
            .iter()
            .any(|e| matches!(e, Event::UnreadTooLong { .. }))
    );
}

#[test]
fn a_paced_change_that_is_rolled_back_needs_no_timer() {
    let (source, mut pair) = one_change_unread();
    let sent = source.snapshot().unwrap();
    source.put([fixture::static_cluster("a").revision(3)]);
    pair.drive();
    pair.take_events();
    assert!(pair.session().unwrap().poll_timeout().is_some());
    source.publish(sent);
    pair.drive();
    assert_eq!(pair.session().unwrap().poll_timeout(), None);
    pair.advance(Duration::from_secs(6));
    pair.expect_quiet();
    assert_eq!(pair.take_events(), []);
}

#[test]
fn replies_to_requests_are_not_paced() {
    let (source, mut pair) = one_change_unread();
    source.put([fixture::endpoints("f", "1")]);
    pair.client.subscribe(&ENDPOINT, ["e", "f"]);
    pair.drive();
    pair.expect(["> ACK EDS n2 [e f]", "< EDS v2 n4 [f]"]);
    pair.client.subscribe(&CLUSTER, ["*", "a"]);
    pair.drive();
    pair.expect(["> ACK CDS n3 [* a]", "< CDS v2 n5 [a@2]"]);
}

#[test]
fn a_change_is_not_paced_behind_a_reply() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a")]);
    let mut pair = Pair::new(PlainClient::sotw().without_acks(), &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.drive();
    source.put([fixture::static_cluster("a").revision(2)]);
    pair.drive();
    pair.expect(["> CDS [] v= n=", "< CDS v1 n1 [a]", "< CDS v2 n2 [a@2]"]);
}

#[test]
fn a_change_is_not_paced_behind_a_reply_with_a_new_cluster() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a"), fixture::static_cluster("b")]);
    let mut pair = Pair::new(PlainClient::sotw().without_acks(), &source);
    pair.client.subscribe(&CLUSTER, ["a"]);
    pair.drive();
    pair.client.subscribe(&CLUSTER, ["a", "b"]);
    pair.drive();
    pair.skip();
    source.put([fixture::static_cluster("a").revision(2)]);
    pair.drive();
    pair.expect(["< CDS v2 n3 [a@2 b]"]);
}

/// The client has not ACKed a change with the new cluster `b`, and another change is paced behind it. Returns the
/// number of responses with clusters that the client's next requests cause.
fn cluster_responses_after(client: PlainClient, requests: impl FnOnce(&mut PlainClient)) -> usize {
    let source = TestSource::new();
    source.put([fixture::cluster("a"), fixture::endpoints("a", "1")]);
    let mut pair = Pair::new(client.without_acks(), &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&ENDPOINT, ["a"]);
    pair.drive();
    source.put([fixture::cluster("b")]);
    pair.drive();
    source.put([fixture::static_cluster("c")]);
    pair.drive();
    let before = pair.client.received().len();
    requests(&mut pair.client);
    pair.drive();
    let responses = pair.client.received()[before..].iter();
    responses.filter(|r| r.type_url == CLUSTER).count()
}

#[test]
fn subscribing_to_the_endpoints_of_a_new_cluster_shows_that_it_was_read() {
    // While a cluster warms, the client withholds the ACK until the endpoints arrive.
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        let responses =
            cluster_responses_after(client, |client| client.subscribe(&ENDPOINT, ["a", "b"]));
        assert_eq!(responses, 1);
    }
}

#[test]
fn subscribing_to_other_endpoints_does_not_release_a_paced_change() {
    let source = TestSource::new();
    source.put([fixture::cluster("a"), fixture::endpoints("a", "1")]);
    let mut pair = Pair::new(PlainClient::sotw().without_acks(), &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&ENDPOINT, ["a"]);
    pair.drive();
    source.put([fixture::cluster("b")]);
    pair.drive();
    source.put([fixture::static_cluster("c")]);
    pair.drive();
    pair.skip();
    pair.client.subscribe(&ENDPOINT, ["a", "x"]);
    pair.drive();
    pair.expect(["> ACK EDS n2 [a x]"]);
}

#[test]
fn a_reply_does_not_release_paced_changes() {
    let source = TestSource::new();
    source.put([fixture::endpoints("e", "1"), fixture::endpoints("f", "1")]);
    let mut pair = Pair::new(PlainClient::delta().without_acks(), &source);
    pair.client.subscribe(&ENDPOINT, ["e"]);
    pair.drive();
    source.put([fixture::endpoints("e", "2")]);
    pair.drive();
    pair.skip();
    source.put([fixture::endpoints("e", "3"), fixture::endpoints("f", "2")]);
    pair.client.subscribe(&ENDPOINT, ["f"]);
    pair.drive();
    pair.expect(["> EDS +[f]", "< EDS n3 [f]"]);
    pair.client.answer(&ENDPOINT, "2", None);
    pair.drive();
    pair.expect(["> ACK EDS n2", "< EDS n4 [e@3]"]);
}

/// A delta client with a change of route `a` in flight as `n2`, behind which the next change is paced.
fn paced_routes(others: &[&'static str]) -> (TestSource, Pair<PlainClient>) {
    let source = TestSource::new();
    source.put(["a", "b", "x"].map(|name| fixture::route(name, ["c"])));
    let mut pair = Pair::new(PlainClient::delta().without_acks(), &source);
    pair.client
        .subscribe(&ROUTE, others.iter().copied().chain(["a"]));
    pair.drive();
    for cluster in ["d", "e"] {
        source.put([fixture::route("a", [cluster])]);
        pair.drive();
    }
    pair.skip();
    (source, pair)
}

#[test]
fn the_removal_of_an_unsubscribed_name_is_not_sent_with_a_paced_change() {
    let (source, mut pair) = paced_routes(&[]);
    pair.client.subscribe(&ROUTE, ["b"]);
    pair.drive();
    pair.client.unsubscribe(&ROUTE, ["b"]);
    source.remove(&ROUTE, ["b"]);
    pair.drive();
    pair.client.answer(&ROUTE, "2", None);
    pair.drive();
    pair.expect([
        "> RDS +[b]",
        "< RDS n3 [b]",
        "> RDS -[b]",
        "> ACK RDS n2",
        "< RDS n4 [a@3]",
    ]);
}

#[test]
fn a_removal_that_was_reported_in_a_reply_is_not_repeated_with_a_paced_change() {
    let (source, mut pair) = paced_routes(&["x"]);
    source.remove(&ROUTE, ["x"]);
    pair.drive();
    pair.expect_quiet();
    pair.client.subscribe(&ROUTE, ["x"]);
    pair.drive();
    pair.client.answer(&ROUTE, "2", None);
    pair.drive();
    pair.expect([
        "> RDS +[x]",
        "< RDS n3 [] -[x]",
        "> ACK RDS n2",
        "< RDS n4 [a@3]",
    ]);
}

/// A setup in which changes wait only for types that are sent earlier.
fn with_ordered_transitions() -> Setup {
    let config = Setup::default_config().with_transitions(Transitions::Ordered);
    Setup::default().with_config(config)
}

#[test]
fn endpoints_do_not_wait_for_paced_clusters_and_listeners_but_routes_do() {
    let source = TestSource::new();
    source.put([
        fixture::static_cluster("a"),
        fixture::endpoints("e", "1"),
        fixture::listener("l", "r"),
        fixture::route("r", ["a"]),
    ]);
    let mut pair = Pair::open(
        PlainClient::delta().without_acks(),
        &source,
        with_ordered_transitions(),
    );
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&ENDPOINT, ["e"]);
    pair.client.subscribe(&LISTENER, []);
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.drive();
    let listener = fixture::listener("l", "r").revision(2);
    source.put([fixture::static_cluster("a").revision(2), listener]);
    pair.drive();
    pair.skip();

    // The route must not be sent before its cluster.
    source.put([
        fixture::static_cluster("b"),
        fixture::endpoints("e", "2"),
        fixture::listener("l", "r").revision(3),
        fixture::route("r", ["b"]),
    ]);
    pair.drive();
    pair.expect(["< EDS n7 [e@2]"]);
    pair.client.answer(&LISTENER, "6", None);
    pair.drive();
    pair.expect([
        "> ACK LDS n6",
        "< CDS n8 [b]",
        "< LDS n9 [l@3]",
        "< RDS n10 [r@2]",
    ]);
}

#[test]
fn a_changed_route_ends_the_pacing_of_clusters_unless_it_is_paced_itself() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a"), fixture::route("r", ["a"])]);
    let mut pair = Pair::open(
        PlainClient::delta().without_acks(),
        &source,
        with_ordered_transitions(),
    );
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.drive();
    source.put([fixture::static_cluster("a").revision(2)]);
    pair.drive();
    pair.skip();
    source.put([fixture::static_cluster("b"), fixture::route("r", ["b"])]);
    pair.drive();
    pair.expect(["< CDS n4 [b]", "< RDS n5 [r@2]"]);
    source.put([fixture::static_cluster("c"), fixture::route("r", ["c"])]);
    pair.drive();
    pair.expect_quiet();
    pair.advance(Duration::from_secs(5));
    pair.expect(["-- 5s", "< CDS n6 [c]", "< RDS n7 [r@3]"]);
}

#[test]
fn unread_clusters_without_a_paced_change_delay_no_route() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a"), fixture::route("r", ["a"])]);
    let mut pair = Pair::new(PlainClient::delta().without_acks(), &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.drive();
    source.put([fixture::static_cluster("a").revision(2)]);
    pair.drive();
    pair.skip();
    source.put([fixture::route("r", ["a"]).revision(2)]);
    pair.drive();
    pair.expect(["< RDS n4 [r@2]"]);
}

#[test]
fn a_new_subscription_to_a_route_is_answered_while_clusters_are_paced() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a"), fixture::route("r", ["a"])]);
    let mut pair = Pair::new(PlainClient::sotw().without_acks(), &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.drive();
    for revision in 2..4 {
        source.put([fixture::static_cluster("a").revision(revision)]);
        pair.drive();
    }
    pair.skip();
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.drive();
    pair.expect(["> RDS [r] v= n=", "< RDS v1 n3 [r]"]);
}

#[test]
fn a_reconnecting_client_is_sent_changed_routes_while_clusters_are_paced() {
    let source = TestSource::new();
    source.put([
        fixture::static_cluster("a"),
        fixture::route("r", ["a"]).version("2"),
    ]);
    let mut pair = Pair::new(PlainClient::delta().without_acks(), &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.drive();
    for revision in 2..4 {
        source.put([fixture::static_cluster("a").revision(revision)]);
        pair.drive();
    }
    pair.skip();
    pair.client.resume(&ROUTE, ["r"], [("r", "1")]);
    pair.drive();
    pair.expect(["> RDS +[r] irv[r@1]", "< RDS n3 [r@2]"]);
}

#[test]
fn a_client_that_resumes_reading_is_sent_only_the_newest_version() {
    let (source, mut pair) = one_change_unread();
    pair.client.ack(&CLUSTER);
    pair.drive();
    pair.skip();
    pair.set_window(0);
    for revision in 3..50 {
        source.put([fixture::static_cluster("a").revision(revision)]);
        pair.drive();
    }
    pair.expect_quiet();
    pair.set_window(1);
    pair.drive();
    pair.expect(["< CDS v3 n4 [a@3]"]);
    let paced = pair.client.resources(&CLUSTER)["a"].body();
    assert_eq!(paced, &b"rev=49"[..]);
}

#[test]
fn all_types_of_a_turn_are_from_one_publication() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a"), fixture::listener("l", "r")]);
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&LISTENER, []);
    pair.drive();
    pair.skip();
    pair.set_window(0);
    let both = |revision| {
        source.put([
            fixture::static_cluster("a").revision(revision),
            fixture::listener("l", "r").revision(revision),
        ])
    };
    both(2);
    pair.drive();
    pair.set_window(1);
    pair.set_reading(false);
    pair.drive();
    pair.expect(["< CDS v2 n3 [a@2]"]);
    // A publication between two types of a turn is sent in the next turn.
    both(3);
    pair.set_reading(true);
    pair.drive();
    pair.expect([
        "< LDS v2 n4 [l@2]",
        "> ACK CDS n3",
        "< CDS v3 n5 [a@3]",
        "> ACK LDS n4",
        "< LDS v3 n6 [l@3]",
        "> ACK CDS n5",
        "> ACK LDS n6",
    ]);
}

#[test]
fn a_reply_with_the_last_change_leaves_nothing_to_pace() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a")]);
    let mut pair = Pair::new(PlainClient::delta().without_acks(), &source);
    pair.client.subscribe(&CLUSTER, ["a"]);
    pair.drive();
    source.put([fixture::static_cluster("a").revision(2)]);
    pair.drive();
    pair.client.subscribe(&CLUSTER, ["a"]);
    pair.drive();
    assert_eq!(pair.client.received().len(), 3, "{}", pair.transcript());
    assert!(!pair.session().unwrap().is_paced());
    let paced = |event: &Event| matches!(event, Event::Paced { .. });
    assert!(!pair.take_events().iter().any(paced));
}

#[test]
fn a_change_is_paced_behind_a_reply_that_contained_another_change() {
    let source = TestSource::new();
    source.put(["a", "b"].map(fixture::static_cluster));
    let mut pair = Pair::new(PlainClient::delta().without_acks(), &source);
    pair.client.subscribe(&CLUSTER, ["a", "b"]);
    pair.drive();
    pair.set_window(0);
    pair.client.subscribe(&CLUSTER, ["a"]);
    source.put([fixture::static_cluster("b").revision(2)]);
    pair.drive();
    pair.set_window(1);
    pair.drive();
    pair.expect([
        "> CDS +[a b]",
        "< CDS n1 [a b]",
        "> CDS +[a]",
        "< CDS n2 [a b@2]",
    ]);
    source.put([fixture::static_cluster("b").revision(3)]);
    pair.drive();
    pair.expect_quiet();
    assert!(pair.session().unwrap().is_paced());
}
