//! Which updates and removals are delayed, and for how long.

use portolan_core::TypeUrl;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_engine::{Event, RemovalDelayEnd, SafeTimes, Transitions};
use portolan_testkit::{Pair, PlainClient, Setup, TestSource, fixture};

use crate::transitions::harness::*;

/// A client with subscriptions to all these resources.
fn plain(client: PlainClient, source: &TestSource) -> Pair<PlainClient> {
    let mut pair = Pair::open(client, source, setup());
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&ENDPOINT, ["a", "b"]);
    pair.client.subscribe(&LISTENER, []);
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.drive();
    pair.skip();
    pair.take_events();
    pair
}

fn source(cluster: &str) -> TestSource {
    let source = TestSource::new();
    publish(&source, routed_to(cluster));
    source
}

fn route(pair: &Pair<PlainClient>) -> String {
    let body = pair.client.resources(&ROUTE)["r"].body();
    String::from_utf8(body.to_vec()).expect("bodies of fixtures are texts")
}

#[test]
fn a_cluster_with_health_checks_is_ready_after_its_own_ack() {
    for client in both() {
        let source = source("a");
        let mut pair = plain(client, &source);
        pair.client.set_acks(false);
        let mut next = routed_to("b");
        next[0] = fixture::cluster("b").health_checked();
        publish(&source, next);
        pair.drive();
        pair.client.ack(&ENDPOINT);
        pair.advance(secs(1));
        assert_eq!(route(&pair), "to=a");
        pair.client.ack(&CLUSTER);
        pair.drive();
        assert_eq!(route(&pair), "to=b", "{}", pair.transcript());
    }
}

#[test]
fn a_cluster_without_health_checks_is_ready_after_the_ack_of_its_endpoints() {
    for client in both() {
        let source = source("a");
        let mut pair = plain(client, &source);
        pair.client.set_acks(false);
        publish(&source, routed_to("b"));
        pair.drive();
        assert_eq!(route(&pair), "to=a");
        pair.client.ack(&ENDPOINT);
        pair.drive();
        assert_eq!(route(&pair), "to=b", "{}", pair.transcript());
    }
}

/// The client gets all changes within the maximum delays, and new endpoints at any time.
#[test]
fn c246_c251_a_client_that_never_acks_gets_all_changes_after_the_maximum_delays() {
    for client in both() {
        let source = source("a");
        let mut pair = plain(client, &source);
        pair.client.set_acks(false);
        publish(&source, routed_to("b"));
        for second in 1..=100 {
            pair.advance(secs(1));
            source.put([fixture::endpoints("b", second)]);
            let clusters = pair.client.resource_names(&CLUSTER);
            assert_eq!(route(&pair) == "to=b", second >= 2, "{second}");
            assert_eq!(clusters == ["b".into()], second >= 62, "{second}");
        }
        let endpoints = pair
            .client
            .received()
            .iter()
            .filter(|r| r.type_url == ENDPOINT);
        assert!(endpoints.count() >= 20);
        let events = pair.take_events();
        assert_eq!(timeouts(&events), 1);
        let is_timeout = |event: &&Event| {
            matches!(
                event,
                Event::RemovalDelayEnded {
                    reason: RemovalDelayEnd::TimedOut,
                    ..
                }
            )
        };
        assert_eq!(events.iter().filter(is_timeout).count(), 1);
    }
}

#[test]
fn c126_c150_a_cluster_is_removed_at_once_if_nothing_else_changed() {
    for client in both() {
        let source = source("a");
        source.put([fixture::static_cluster("x")]);
        let mut pair = plain(client, &source);
        source.remove(&CLUSTER, ["x"]);
        pair.drive();
        assert_eq!(pair.client.resource_names(&CLUSTER), ["a".into()]);
    }
}

#[test]
fn c249_requested_routes_are_sent_while_others_are_delayed() {
    for client in both() {
        let source = source("a");
        source.put([fixture::route("q", ["a"])]);
        let mut pair = plain(client, &source);
        pair.client.set_acks(false);
        let mut next = routed_to("b");
        next.extend([
            fixture::cluster("a"),
            fixture::endpoints("a", "1"),
            fixture::route("q", ["a"]),
            fixture::route("new", ["b"]),
        ]);
        publish(&source, next);
        pair.drive();
        pair.client.subscribe(&ROUTE, ["r", "q", "new"]);
        pair.drive();
        assert!(pair.client.resources(&ROUTE).contains_key("q"));
        assert_eq!(route(&pair), "to=a");
        // A delayed resource exists, so no response reports it as removed.
        let last = pair.client.received().last().unwrap();
        assert!(last.removed.is_empty(), "{}", pair.transcript());
        pair.client.ack(&ENDPOINT);
        pair.drive();
        assert_eq!(route(&pair), "to=b");
        assert!(pair.client.resources(&ROUTE).contains_key("new"));
    }
}

#[test]
fn c248_only_the_unit_with_the_new_cluster_is_delayed() {
    for client in both() {
        let source = source("a");
        source.put([fixture::route("q", ["a"])]);
        let mut pair = plain(client, &source);
        pair.client.subscribe(&ROUTE, ["r", "q"]);
        pair.drive();
        pair.client.set_acks(false);
        let mut next = routed_to("b");
        next[2] = fixture::listener("l", "r").revision(2);
        next.push(fixture::route("q", ["a"]).revision(2));
        next.extend([fixture::cluster("a"), fixture::endpoints("a", "1")]);
        publish(&source, next);
        pair.drive();
        let text = |url: &TypeUrl, name: &str| {
            let resources = pair.client.resources(url);
            String::from_utf8(resources[name].body().to_vec()).unwrap()
        };
        assert_eq!(text(&ROUTE, "q"), "to=a rev=2");
        assert_eq!(text(&LISTENER, "l"), "rds=r");
        assert_eq!(text(&ROUTE, "r"), "to=a");
    }
}

#[test]
fn the_version_of_clusters_with_a_delayed_removal_has_a_suffix() {
    let source = source("a");
    source.edit(|snapshot| {
        snapshot.set_label(CLUSTER, "v7");
    });
    let mut pair = plain(PlainClient::sotw(), &source);
    pair.client.set_acks(false);
    source.edit(|snapshot| {
        snapshot.remove(&CLUSTER, "a").set_label(CLUSTER, "v8");
        snapshot.upsert(fixture::cluster("b").into()).unwrap();
        snapshot.upsert(fixture::route("r", ["b"]).into()).unwrap();
    });
    pair.drive();
    let versions = |pair: &Pair<PlainClient>| {
        let clusters = pair
            .client
            .received()
            .iter()
            .filter(|r| r.type_url == CLUSTER);
        clusters.map(|r| r.version.to_string()).collect::<Vec<_>>()
    };
    let shown = versions(&pair);
    assert_eq!(shown[0], "v7");
    let hash = shown[1].strip_prefix("v8+").expect(&shown[1]);
    assert_eq!(hash.len(), 8);
}

/// A warming cluster would become active without endpoints.
#[test]
fn endpoints_of_a_changed_cluster_are_not_removed() {
    let source = source("a");
    let mut pair = plain(PlainClient::delta(), &source);
    publish(
        &source,
        [
            fixture::cluster("a").revision(2),
            fixture::listener("l", "r"),
            fixture::route("r", ["a"]),
        ],
    );
    pair.advance(secs(30));
    assert_eq!(
        pair.client.resources(&CLUSTER)["a"].body(),
        &b"eds=a rev=2"[..]
    );
    assert!(pair.client.resources(&ENDPOINT).contains_key("a"));
    // They are removed when the cluster does not use EDS any more.
    publish(
        &source,
        [
            fixture::static_cluster("a"),
            fixture::listener("l", "r"),
            fixture::route("r", ["a"]),
        ],
    );
    pair.advance(secs(30));
    assert!(
        pair.client.resources(&ENDPOINT).is_empty(),
        "{}",
        pair.transcript()
    );
}

/// In delta, a client can subscribe to a route configuration by an alias.
#[test]
fn a_route_configuration_with_an_alias_waits_for_its_cluster_and_keeps_the_old_one() {
    let all = |cluster: &str| {
        let mut resources = routed_to(cluster);
        resources[3] = fixture::route("r", [cluster]).alias("other");
        resources
    };
    let source = TestSource::new();
    publish(&source, all("a"));
    let mut pair = Pair::open(PlainClient::delta(), &source, setup());
    pair.client.subscribe(&CLUSTER, ["*"]);
    pair.client.subscribe(&ENDPOINT, ["a", "b"]);
    pair.client.subscribe(&ROUTE, ["other"]);
    pair.drive();
    pair.client.set_acks(false);
    publish(&source, all("b"));
    pair.drive();
    assert_eq!(route(&pair), "to=a", "{}", pair.transcript());
    assert_eq!(pair.client.resources(&CLUSTER).len(), 2);
    pair.advance(times().max_update_delay());
    assert_eq!(route(&pair), "to=b", "{}", pair.transcript());
    assert_eq!(pair.client.resources(&CLUSTER).len(), 2);
    pair.advance(times().max_removal_delay());
    assert_eq!(pair.client.resource_names(&CLUSTER), ["b".into()]);
}

#[test]
fn the_delays_are_configurable() {
    let source = source("a");
    let times = SafeTimes::default()
        .with_max_update_delay(secs(2))
        .with_grace_period(secs(1))
        .with_max_removal_delay(secs(3));
    let config = Setup::default_config().with_transitions(Transitions::Safe(times));
    let mut pair = Pair::open(
        PlainClient::sotw(),
        &source,
        Setup::default().with_config(config),
    );
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&ENDPOINT, ["a", "b"]);
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.drive();
    pair.client.set_acks(false);
    publish(&source, routed_to("b"));
    pair.advance(secs(2));
    assert_eq!(route(&pair), "to=b");
    pair.advance(secs(2));
    assert_eq!(pair.client.resources(&CLUSTER).len(), 2);
    pair.advance(secs(1));
    assert_eq!(pair.client.resource_names(&CLUSTER), ["b".into()]);
    pair.client.set_acks(true);
    for url in [&CLUSTER, &ENDPOINT, &ROUTE] {
        pair.client.ack(url);
    }
    publish(&source, routed_to("a"));
    pair.drive();
    assert_eq!(
        pair.client.resources(&CLUSTER).len(),
        2,
        "{}",
        pair.transcript()
    );
    pair.advance(secs(1));
    assert_eq!(pair.client.resource_names(&CLUSTER), ["a".into()]);
}
