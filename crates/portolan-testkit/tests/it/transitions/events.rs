//! Events about delayed updates, delayed removals and empty clusters.

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_core::{Name, TypeUrl};
use portolan_engine::{EmptyClusterReason, Event, RemovalDelay, RemovalDelayEnd};
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{EnvoyMux, Pair, PlainClient, TestSource};

use crate::transitions::harness::*;

/// The start or the end of a removal delay.
#[derive(Debug, PartialEq, Eq)]
enum Removal {
    Delayed(RemovalDelay),
    Ended(RemovalDelayEnd),
}

use Removal::{Delayed, Ended};

/// Events about delayed removals of a type.
fn removals(events: &[Event], of: &TypeUrl) -> Vec<Removal> {
    let removal = |event: &Event| match event {
        Event::RemovalDelayed {
            type_url, reason, ..
        } if type_url == of => Some(Delayed(*reason)),
        Event::RemovalDelayEnded {
            type_url, reason, ..
        } if type_url == of => Some(Ended(*reason)),
        _ => None,
    };
    events.iter().filter_map(removal).collect()
}

#[test]
fn a_delayed_removal_of_a_cluster_is_reported_with_its_reason_and_its_end() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        publish(&source, routed_to("b"));
        pair.drive();
        let events = pair.take_events();
        assert_eq!(
            removals(&events, &CLUSTER),
            [Delayed(RemovalDelay::ReferencesChanging)]
        );
        pair.advance(times().grace_period());
        let events = pair.take_events();
        assert_eq!(
            removals(&events, &CLUSTER),
            [Ended(RemovalDelayEnd::Unreferenced)]
        );
    }
}

#[test]
fn a_removal_delay_ends_when_the_cluster_is_published_again() {
    let (source, mut pair) = serving(EnvoyMux::Delta, routed_to("a"));
    publish(&source, routed_to("b"));
    pair.drive();
    pair.take_events();
    let mut both = routed_to("b");
    both.extend([fixture::cluster("a"), fixture::endpoints("a", "1")]);
    publish(&source, both);
    pair.drive();
    let events = pair.take_events();
    assert_eq!(
        removals(&events, &CLUSTER),
        [Ended(RemovalDelayEnd::Restored)]
    );
}

#[test]
fn a_removal_delay_because_of_a_nack_is_reported_with_that_reason() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let mut next = routed_to("b");
        next[3] = fixture::route("r", ["b"]).bad();
        let mut both = next.clone();
        both.extend([fixture::cluster("a"), fixture::endpoints("a", "1")]);
        publish(&source, both);
        pair.drive();
        pair.take_events();
        publish(&source, next);
        pair.drive();
        let events = pair.take_events();
        assert_eq!(
            removals(&events, &CLUSTER),
            [Delayed(RemovalDelay::ReferencesNacked)]
        );
    }
}

#[test]
fn a_delayed_removal_of_a_route_configuration_is_reported_once_and_when_it_ends() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let mut next = routed_to("a");
        next.truncate(2);
        publish(&source, next);
        pair.advance(secs(1));
        source.put([fixture::static_cluster("spare")]);
        pair.advance(secs(1));
        let events = pair.take_events();
        assert_eq!(
            removals(&events, &ROUTE),
            [Delayed(RemovalDelay::Subscribed)]
        );
        pair.advance(DRAIN);
        let events = pair.take_events();
        assert_eq!(
            removals(&events, &ROUTE),
            [Ended(RemovalDelayEnd::Unreferenced)]
        );
    }
}

#[test]
fn a_delayed_update_is_reported_once_despite_later_publications() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let mut next = routed_to("b");
        drop(next.remove(1));
        publish(&source, next);
        for revision in 0..3 {
            source.put([fixture::static_cluster("spare").revision(revision)]);
            pair.advance(secs(1));
        }
        let events = pair.take_events();
        let delays = events
            .iter()
            .filter(|event| matches!(event, Event::UpdateDelayed { .. }));
        assert_eq!(delays.count(), 1, "{kind:?}");
    }
}

/// No request has a backend before, so the new route does not wait. An event reports its cluster.
#[test]
fn a_cluster_with_empty_endpoints_delays_no_new_route_and_is_reported() {
    for kind in EnvoyMux::ALL {
        let mut unrouted = routed_to("a");
        unrouted[3] = fixture::route("r", [""; 0]);
        let (source, mut pair) = serving(kind, unrouted);
        let mut next = routed_to("b");
        next[1] = fixture::no_endpoints("b");
        publish(&source, next);
        pair.drive();
        assert_eq!(pair.client.envoy.routes()["r"], "to=b", "{kind:?}");
        let of_b = |reason| (vec!["b".into()], reason);
        assert_eq!(
            empty_clusters(&pair.take_events()),
            [
                of_b(EmptyClusterReason::EndpointsRemoved),
                of_b(EmptyClusterReason::NewlyReferenced)
            ]
        );
        // Each change is reported once, also if the endpoints are sent again.
        source.put([fixture::cluster("b").revision(2)]);
        pair.advance(secs(10));
        assert_eq!(empty_clusters(&pair.take_events()), [], "{kind:?}");
        source.put([fixture::endpoints("b", "1")]);
        pair.advance(secs(1));
        source.put([fixture::no_endpoints("b")]);
        pair.advance(secs(1));
        assert_eq!(
            empty_clusters(&pair.take_events()),
            [of_b(EmptyClusterReason::EndpointsRemoved)],
            "{kind:?}"
        );
    }
}

/// The clusters that were reported as empty, with the reason.
fn empty_clusters(events: &[Event]) -> Vec<(Vec<Name>, EmptyClusterReason)> {
    let clusters = events.iter().filter_map(|event| match event {
        Event::EmptyClusters { names, reason, .. } => Some((names.clone(), *reason)),
        _ => None,
    });
    clusters.collect()
}

#[test]
fn a_cluster_with_endpoints_is_not_reported_as_empty() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        publish(&source, routed_to("b"));
        pair.drive();
        assert_eq!(pair.client.envoy.routes()["r"], "to=b", "{kind:?}");
        assert_eq!(empty_clusters(&pair.take_events()), [], "{kind:?}");
    }
}

#[test]
fn only_subscribed_clusters_are_reported_as_empty() {
    let source = TestSource::new();
    publish(
        &source,
        [
            fixture::cluster("a"),
            fixture::cluster("b").service("a"),
            fixture::no_endpoints("a"),
        ],
    );
    let mut pair = Pair::open(PlainClient::delta(), &source, setup());
    pair.client.subscribe(&CLUSTER, ["a"]);
    pair.client.subscribe(&ENDPOINT, ["a"]);
    pair.drive();
    let of_a = (vec!["a".into()], EmptyClusterReason::EndpointsRemoved);
    assert_eq!(empty_clusters(&pair.take_events()), [of_a]);
}

/// Without safe transitions, the server does not know which clusters are in use.
#[test]
fn without_safe_transitions_empty_clusters_are_not_reported() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving_with(kind, ordered(), routed_to("a"));
        let none: Vec<Fixture> = vec![fixture::no_endpoints("a")];
        source.put(none);
        pair.drive();
        assert_eq!(empty_clusters(&pair.take_events()), [], "{kind:?}");
    }
}

#[test]
fn a_removal_reports_its_remaining_time_after_the_ack() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, inline(&["a"], "a"));
        publish(&source, inline(&["b"], "b"));
        pair.advance(secs(1));
        let details = pair
            .take_events()
            .into_iter()
            .filter_map(|event| match event {
                Event::RemovalWaits {
                    reason, remaining, ..
                } => Some((reason, remaining)),
                _ => None,
            });
        let drain = DRAIN + times().grace_period();
        assert_eq!(
            Vec::from_iter(details),
            [
                (RemovalDelay::ReferencesChanging, None),
                (RemovalDelay::Subscribed, Some(drain))
            ]
        );
    }
}

#[test]
fn the_end_of_a_nack_is_reported_before_the_transition_ends() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        source.put([fixture::route("r", ["a"]).bad()]);
        pair.advance(secs(1));
        let is_cleared = |event: &&Event| matches!(event, Event::NackCleared { type_url, rejecting: false, .. } if *type_url == ROUTE);
        assert_eq!(pair.take_events().iter().filter(is_cleared).count(), 0);
        publish(&source, routed_to("b"));
        pair.advance(secs(1));
        assert_eq!(clusters(&pair), ["a", "b"]);
        assert_eq!(pair.take_events().iter().filter(is_cleared).count(), 1);
    }
}

#[test]
fn an_envoy_that_reconnects_during_a_transition_does_not_settle_before_it_requests_clusters() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let mut late = routed_to("b");
        let endpoints = late.remove(1);
        publish(&source, late);
        pair.advance(secs(1));
        pair.connect();
        pair.advance(secs(1));
        pair.end_delays();
        pair.advance(secs(1));
        let is_settled = |event: &Event| matches!(event, Event::Settled { .. });
        assert!(!pair.take_events().iter().any(is_settled), "{kind:?}");
        source.put([endpoints]);
        pair.advance(secs(30));
        assert!(pair.take_events().iter().any(is_settled), "{kind:?}");
    }
}

/// An Envoy with its clusters in the bootstrap.
#[test]
fn a_client_that_never_requests_clusters_settles_after_a_reconnect() {
    let source = TestSource::new();
    publish(&source, [fixture::tcp_listener("l")]);
    let mut pair = Pair::open(PlainClient::delta(), &source, setup());
    pair.client.subscribe(&LISTENER, ["*"]);
    pair.advance(secs(1));
    pair.end_delays();
    pair.advance(secs(1));
    let version = pair.client.resources(&LISTENER)["l"].version().clone();
    pair.take_events();
    pair.connect();
    pair.client
        .resume(&LISTENER, ["*"], [("l", version.as_str())]);
    pair.advance(secs(60));
    let is_settled = |event: &Event| matches!(event, Event::Settled { .. });
    assert!(
        pair.take_events().iter().any(is_settled),
        "{}",
        pair.transcript()
    );
}
