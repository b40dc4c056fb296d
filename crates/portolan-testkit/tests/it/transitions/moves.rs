//! A route moves to another cluster, and the old cluster is removed.

use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, ROUTE};
use portolan_engine::{Event, RemovalDelayEnd};
use portolan_testkit::{EnvoyMux, Pair, PlainClient, TestSource, fixture};

use crate::transitions::harness::*;

#[test]
fn b30_c244_c245_a_route_moves_when_its_cluster_is_ready_and_the_old_cluster_is_removed_last() {
    let (source, mut pair) = serving(EnvoyMux::Legacy, routed_to("a"));
    publish(&source, routed_to("b"));
    pair.drive();
    pair.expect([
        "< CDS v2 n5 [a b]",
        "> EDS [a b] v=v1 n=n2",
        "< EDS v2 n6 [b]",
        "> ACK CDS n5",
        "> ACK EDS n6",
        "< RDS v2 n7 [r@2]",
        "> ACK RDS n7",
    ]);
    pair.advance(times().grace_period());
    pair.expect([
        "-- 5s",
        "< CDS v3 n8 [b]",
        "> EDS [b] v=v2 n=n6",
        "> ACK CDS n8",
    ]);

    let (source, mut pair) = serving(EnvoyMux::Delta, routed_to("a"));
    publish(&source, routed_to("b"));
    pair.drive();
    pair.expect([
        "< CDS n5 [b]",
        "> EDS +[b]",
        "< EDS n6 [b]",
        "> ACK CDS n5",
        "> ACK EDS n6",
        "< RDS n7 [r@2]",
        "> ACK RDS n7",
    ]);
    pair.advance(times().grace_period());
    pair.expect([
        "-- 5s",
        "< CDS n8 [] -[a]",
        "< EDS n9 [] -[a]",
        "> EDS -[a]",
        "> ACK CDS n8",
        "> ACK EDS n9",
    ]);
}

#[test]
fn a_route_waits_for_late_endpoints() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let mut next = routed_to("b");
        next.retain(|fixture| fixture.clone().build().type_url() != &ENDPOINT);
        publish(&source, next);
        pair.advance(secs(1));
        assert_eq!(pair.client.envoy.routes()["r"], "to=a");
        publish(&source, routed_to("b"));
        pair.drive();
        assert_eq!(pair.client.envoy.routes()["r"], "to=b");
        pair.advance(times().grace_period());
        assert_eq!(clusters(&pair), ["b"]);
        expect_no_faults(&pair);
        assert_eq!(timeouts(&pair.take_events()), 0);
    }
}

#[test]
fn c251_c252_a_route_is_sent_after_its_time_limit_whatever_else_is_published() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        for revision in 0..19 {
            let mut next = routed_to("b");
            next.retain(|fixture| fixture.clone().build().type_url() != &ENDPOINT);
            next.pop();
            next.push(fixture::route("r", ["b"]));
            next.push(fixture::route("other", [""; 0]).revision(revision));
            publish(&source, next);
            pair.advance(SHORT_WAIT / 20);
        }
        assert_eq!(pair.client.envoy.routes()["r"], "to=a", "{kind:?}");
        pair.advance(SHORT_WAIT / 20);
        let route = pair.client.envoy.routes()["r"].clone();
        assert_eq!(route, "to=b", "{kind:?}\n{}", pair.transcript());
        assert_eq!(timeouts(&pair.take_events()), 1);
    }
}

/// A response with endpoints of the cluster is always waiting for its ACK.
#[test]
fn a_cluster_becomes_ready_although_its_endpoints_change_all_the_time() {
    for kind in EnvoyMux::ALL {
        let setup = setup().with_latency(Duration::from_millis(50));
        let (source, mut pair) = serving_with(kind, setup, routed_to("a"));
        publish(&source, routed_to("b"));
        for revision in 0..200 {
            source.put([fixture::endpoints("b", revision)]);
            pair.advance(Duration::from_millis(10));
        }
        assert_eq!(pair.client.envoy.routes()["r"], "to=b", "{kind:?}");
        expect_no_faults(&pair);
        assert_eq!(timeouts(&pair.take_events()), 0);
    }
}

/// Routes wait only for clusters of a wildcard subscription, and removals wait only for them too.
#[test]
fn the_end_of_a_wildcard_subscription_ends_all_delays() {
    let source = TestSource::new();
    publish(&source, routed_to("a"));
    let mut pair = Pair::open(PlainClient::delta(), &source, setup());
    for (url, names) in [
        (&CLUSTER, vec!["*"]),
        (&ENDPOINT, vec!["a", "b"]),
        (&ROUTE, vec!["r"]),
    ] {
        pair.client.subscribe(url, names);
    }
    pair.drive();
    pair.client.set_acks(false);
    publish(&source, routed_to("b"));
    pair.advance(secs(1));
    pair.take_events();
    pair.client.subscribe(&CLUSTER, ["b"]);
    pair.client.unsubscribe(&CLUSTER, ["*"]);
    pair.drive();
    let events = pair.take_events();
    let is_update_sent = |event: &Event| matches!(event, Event::UpdateDelayEnded { name, .. } if name.as_str() == "r");
    assert!(events.iter().any(is_update_sent), "{events:?}");
    let is_removed = |event: &Event| matches!(event, Event::RemovalDelayEnded { names, reason: RemovalDelayEnd::Unsubscribed, .. } if *names == ["a".into()]);
    assert!(events.iter().any(is_removed), "{events:?}");
}

/// Envoy ACKs no clusters while an unrelated one is warming.
#[test]
fn a_cluster_that_never_warms_delays_only_its_own_routes() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let mut next = routed_to("b");
        next.push(fixture::cluster("x"));
        publish(&source, next);
        pair.drive();
        assert_eq!(pair.client.envoy.warming_clusters(), ["x".into()]);
        assert_eq!(pair.client.envoy.routes()["r"], "to=b", "{kind:?}");
        pair.advance(times().grace_period());
        assert_eq!(source.snapshot().unwrap().set(&CLUSTER).unwrap().len(), 2);
        assert!(
            !clusters(&pair).contains(&"a".into()),
            "{}",
            pair.transcript()
        );
        expect_no_faults(&pair);
    }
}

#[test]
fn c247_a_cluster_removal_is_delayed_until_the_client_accepts_the_moved_route() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let mut next = routed_to("b");
        next.pop();
        next.push(fixture::route("r", ["b"]).bad());
        publish(&source, next);
        pair.advance(secs(300));
        assert_eq!(
            clusters(&pair),
            ["a", "b"],
            "{kind:?}\n{}",
            pair.transcript()
        );
        assert_eq!(pair.client.envoy.routes()["r"], "to=a");
        publish(&source, routed_to("b"));
        pair.drive();
        assert_eq!(pair.client.envoy.routes()["r"], "to=b");
        pair.advance(times().grace_period());
        assert_eq!(clusters(&pair), ["b"], "{kind:?}\n{}", pair.transcript());
        expect_no_faults(&pair);
    }
}

#[test]
fn a_cluster_removal_is_delayed_by_a_nack_between_two_responses_of_one_publication() {
    for kind in EnvoyMux::ALL {
        let setup = setup().with_latency(Duration::from_millis(20));
        let all = |route: fixture::Fixture, listener: fixture::Fixture| {
            [fixture::static_cluster("b"), listener, route]
        };
        let listener = || fixture::listener("l", "r");
        let mut first = all(fixture::route("r", ["a"]), listener()).to_vec();
        first.push(fixture::static_cluster("a"));
        let (source, mut pair) = serving_with(kind, setup, first);
        let bad = || fixture::route("r", ["b"]).bad();
        publish(&source, all(bad(), listener()));
        pair.advance(Duration::ZERO);
        // The client gets one half of the next publication now, and the other half after it has NACKed the route
        // configuration.
        pair.set_window(1);
        let mut next = all(bad(), listener().revision(2)).to_vec();
        next.push(fixture::static_cluster("c"));
        publish(&source, next);
        pair.advance(Duration::from_millis(100));
        pair.set_window(usize::MAX);
        pair.advance(secs(30));
        assert_eq!(
            clusters(&pair),
            ["a", "b", "c"],
            "{kind:?}\n{}",
            pair.transcript()
        );
        expect_no_faults(&pair);
    }
}

/// The invalid route configuration is replaced before its NACK arrives. The valid one in the same response must not
/// remain rejected.
#[test]
fn a_route_that_was_nacked_with_an_invalid_one_is_sent_again_when_that_was_replaced() {
    for kind in EnvoyMux::ALL {
        let setup = setup().with_latency(Duration::from_millis(10));
        let first = [
            fixture::static_cluster("a"),
            fixture::static_cluster("b"),
            fixture::listener("l", "r"),
            fixture::route("r", ["a"]),
        ];
        let (source, mut pair) = serving_with(kind, setup, first);
        let with = |route: fixture::Fixture| {
            [
                fixture::static_cluster("b"),
                fixture::listener("l", "p"),
                fixture::listener("m", "q"),
                fixture::route("q", ["b"]),
                route,
            ]
        };
        publish(&source, with(fixture::route("p", ["b"]).bad()));
        pair.advance(Duration::from_millis(25));
        publish(&source, with(fixture::route("p", ["b"])));
        pair.advance(DRAIN + secs(60));
        expect_only(&pair, "b");
        assert_eq!(nacks(&pair.take_events()), 1, "{kind:?}");
    }
}

/// The client uses the valid route configuration, although it NACKed the response.
#[test]
fn a_route_that_was_nacked_with_an_invalid_one_is_sent_again_when_that_was_removed() {
    for (kind, removed) in EnvoyMux::ALL
        .into_iter()
        .flat_map(|kind| [(kind, true), (kind, false)])
    {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let mut next = routed_to("b");
        next[2] = fixture::listener("l", "q");
        next[3] = fixture::route("q", ["b"]);
        let mut more = next.clone();
        let bad = fixture::route("s", ["b"]).bad();
        more.extend([fixture::listener("m", "s"), bad.clone()]);
        next.extend((!removed).then_some(bad));
        publish(&source, more);
        pair.drive();
        publish(&source, next);
        pair.advance(DRAIN + secs(60));
        expect_only(&pair, "b");
        // The response with both route configurations is NACKed, and then the invalid one alone.
        assert_eq!(nacks(&pair.take_events()), 2, "{kind:?}");
    }
}

#[test]
fn a_cluster_that_is_published_again_is_not_removed() {
    for kind in EnvoyMux::ALL {
        for latency in [0, 20] {
            let setup = setup().with_latency(Duration::from_millis(latency));
            let (source, mut pair) = serving_with(kind, setup, routed_to("a"));
            for _ in 0..10 {
                for to in ["b", "a"] {
                    publish(&source, routed_to(to));
                    pair.advance(Duration::from_millis(30));
                }
            }
            pair.advance(times().grace_period() + secs(1));
            assert_eq!(clusters(&pair), ["a"], "{kind:?}\n{}", pair.transcript());
            assert_eq!(pair.client.envoy.routes()["r"], "to=a");
            expect_no_faults(&pair);
            assert_eq!(timeouts(&pair.take_events()), 0);
        }
    }
}

/// Each removal waits for the changes that had no ACK when it started, and not for later ones.
#[test]
fn clusters_are_removed_while_later_routes_move() {
    for kind in EnvoyMux::ALL {
        let setup = setup().with_latency(Duration::from_millis(20));
        let (source, mut pair) = serving_with(kind, setup, routed_to("c0"));
        for n in 1..=30 {
            publish(&source, routed_to(&format!("c{n}")));
            pair.advance(Duration::from_millis(400));
        }
        assert!(clusters(&pair).len() < 16, "{kind:?} {:?}", clusters(&pair));
        pair.advance(times().grace_period());
        assert_eq!(clusters(&pair), ["c30"], "{kind:?}\n{}", pair.transcript());
        expect_no_faults(&pair);
        assert_eq!(timeouts(&pair.take_events()), 0);
    }
}

#[test]
fn one_publication_can_rename_all_resources() {
    for kind in EnvoyMux::ALL {
        let all = |n: u32| {
            [
                fixture::cluster(format!("c{n}")),
                fixture::endpoints(format!("c{n}"), n),
                fixture::listener("l", format!("r{n}")),
                fixture::route(format!("r{n}"), [format!("c{n}")]),
            ]
        };
        let (source, mut pair) = serving(kind, all(1));
        publish(&source, all(2));
        pair.advance(secs(10));
        assert_eq!(pair.client.envoy.listeners()["l"], "rds=r2", "{kind:?}");
        // Connections of the old listener use the old route configuration.
        assert_eq!(
            clusters(&pair),
            ["c1", "c2"],
            "{kind:?}\n{}",
            pair.transcript()
        );
        pair.advance(DRAIN + times().grace_period());
        assert_eq!(clusters(&pair), ["c2"], "{kind:?}\n{}", pair.transcript());
        expect_no_faults(&pair);
    }
}

/// The replacement of the old listener is delayed, and its connections start to drain only then.
#[test]
fn a_route_configuration_is_not_removed_before_its_listener_has_drained_if_the_new_one_is_delayed()
{
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let next = [
            fixture::cluster("b"),
            fixture::tcp_listener("m").routes_to("b"),
        ];
        publish(&source, next);
        pair.advance(secs(1));
        assert!(pair.client.envoy.listeners().contains_key("l"), "{kind:?}");
        source.put([fixture::endpoints("b", "1")]);
        pair.advance(DRAIN + secs(4));
        assert!(!pair.client.envoy.listeners().contains_key("l"), "{kind:?}");
        expect_no_faults(&pair);
        pair.advance(secs(60));
        expect_only(&pair, "b");
    }
}

/// The new listener was sent, and becomes active only when it has its route configuration.
#[test]
fn a_route_configuration_is_not_removed_before_its_listener_has_drained_if_the_new_one_warms() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let next = [
            fixture::cluster("b"),
            fixture::listener("l", "s"),
            fixture::route("s", ["b"]),
        ];
        publish(&source, next);
        pair.advance(secs(1));
        source.put([fixture::endpoints("b", "1")]);
        pair.advance(DRAIN - secs(1));
        expect_no_faults(&pair);
        assert_eq!(clusters(&pair), ["a", "b"], "{kind:?}");
        pair.advance(secs(60));
        expect_only(&pair, "b");
    }
}

/// No connection uses it, and if it is invalid, Envoy would NACK valid resources with it.
#[test]
fn a_route_configuration_that_was_removed_before_it_was_sent_is_never_sent() {
    for kind in EnvoyMux::ALL {
        let setup = setup().with_latency(Duration::from_millis(10));
        let (source, mut pair) = serving_with(kind, setup, routed_to("a"));
        let mut more = routed_to("a");
        more.extend([
            fixture::listener("m", "s"),
            fixture::route("s", ["a"]).bad(),
        ]);
        publish(&source, more);
        pair.advance(Duration::from_millis(15));
        pair.set_window(0);
        publish(&source, routed_to("b"));
        pair.advance(secs(1));
        pair.set_window(usize::MAX);
        pair.advance(DRAIN + secs(60));
        expect_only(&pair, "b");
        assert_eq!(nacks(&pair.take_events()), 0, "{kind:?}");
    }
}

/// Connections use the version that was sent. The newest published version was not sent, and is invalid.
#[test]
fn a_delayed_removal_does_not_change_the_version_of_a_route_configuration() {
    for kind in EnvoyMux::ALL {
        let setup = setup().with_latency(Duration::from_millis(10));
        let (source, mut pair) = serving_with(kind, setup, routed_to("a"));
        let with = |route: fixture::Fixture| {
            let mut resources = routed_to("a");
            resources[3] = route;
            resources
        };
        publish(&source, with(fixture::route("r", ["a"]).revision(1)));
        pair.advance(Duration::ZERO);
        // This version waits until the client has read the one before.
        publish(&source, with(fixture::route("r", ["a"]).bad()));
        pair.advance(Duration::ZERO);
        let next = [
            fixture::static_cluster("b"),
            fixture::listener("l", "q"),
            fixture::route("q", ["b"]),
        ];
        publish(&source, next);
        pair.advance(secs(10));
        assert_eq!(pair.client.envoy.routes()["r"], "to=a rev=1", "{kind:?}");
        let events = pair.take_events();
        let is_rejected = |event: &Event| matches!(event, Event::Nacked { .. });
        assert!(!events.iter().any(is_rejected), "{}", pair.transcript());
        assert_eq!(clusters(&pair), ["a", "b"], "{kind:?}");
        pair.advance(DRAIN + times().grace_period());
        assert_eq!(clusters(&pair), ["b"], "{kind:?}\n{}", pair.transcript());
        expect_no_faults(&pair);
    }
}

/// No request shows when the last connection has left the routes in a listener.
#[test]
fn a_cluster_in_a_listener_is_not_removed_before_the_listener_has_drained() {
    for kind in EnvoyMux::ALL {
        let all = |cluster: &str| {
            [
                fixture::cluster(cluster),
                fixture::endpoints(cluster, "1"),
                fixture::tcp_listener("l").routes_to(cluster),
            ]
        };
        let (source, mut pair) = serving(kind, all("a"));
        publish(&source, all("b"));
        pair.drive();
        assert_eq!(pair.client.envoy.listeners()["l"], "to=b", "{kind:?}");
        pair.advance(DRAIN + times().grace_period() - secs(1));
        assert_eq!(
            clusters(&pair),
            ["a", "b"],
            "{kind:?}\n{}",
            pair.transcript()
        );
        pair.advance(secs(1));
        assert_eq!(clusters(&pair), ["b"], "{kind:?}\n{}", pair.transcript());
        expect_no_faults(&pair);
    }
}

/// A listener that uses the port of another is added when the other is removed.
#[test]
fn a_listener_is_replaced_by_another_in_one_step() {
    for kind in EnvoyMux::ALL {
        let all = |listener: &str, cluster: &str| {
            [
                fixture::cluster(cluster),
                fixture::endpoints(cluster, "1"),
                fixture::tcp_listener(listener).routes_to(cluster),
            ]
        };
        let (source, mut pair) = serving(kind, all("l", "a"));
        let mut next = all("m", "b").to_vec();
        drop(next.remove(1));
        publish(&source, next);
        pair.advance(secs(1));
        let listeners: Vec<_> = pair.client.envoy.listeners().into_keys().collect();
        assert_eq!(listeners, ["l".into()], "{kind:?}\n{}", pair.transcript());
        publish(&source, all("m", "b"));
        pair.drive();
        let listeners: Vec<_> = pair.client.envoy.listeners().into_keys().collect();
        assert_eq!(listeners, ["m".into()], "{kind:?}\n{}", pair.transcript());
        expect_no_faults(&pair);
    }
}

/// The same change fails requests without safe transitions, so the tests above can fail.
#[test]
fn without_safe_transitions_a_moved_route_fails_requests() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving_with(kind, ordered(), routed_to("a"));
        publish(&source, routed_to("b"));
        pair.drive();
        assert!(!pair.client.faults.is_empty(), "{kind:?}");
    }
}
