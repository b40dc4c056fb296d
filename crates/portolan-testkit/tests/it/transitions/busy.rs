//! The cost of other changes for a unit, and the events of a step aside.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use portolan_core::well_known::{CLUSTER, ENDPOINT, ROUTE};
use portolan_core::{Facts, Reference, References, TypeUrl};
use portolan_engine::Event;
use portolan_engine::StepAsideReason::{OtherStream, Overridden, TimeLimit};
use portolan_testkit::fixture::{self, Fixture, FixtureReferences};
use portolan_testkit::{EnvoyMux, Pair, PlainClient, Setup, TestSource};

use crate::transitions::harness::*;

const MOMENT: Duration = Duration::from_millis(1);

/// Two listeners with a route configuration each.
fn neighbours(kind: EnvoyMux) -> (TestSource, Pair<CheckedEnvoy>) {
    let all = [
        fixture::static_cluster("a"),
        fixture::listener("l", "r").port(1),
        fixture::listener("m", "s").port(2),
        fixture::route("r", ["a"]),
        fixture::route("s", ["a"]),
    ];
    serving(kind, all)
}

/// Asserts that `r` gets this body after exactly this time.
#[track_caller]
fn expect_commit(pair: &mut Pair<CheckedEnvoy>, after: Duration, body: &str) {
    pair.advance(after - MOMENT);
    assert_ne!(
        pair.client.envoy.routes()["r"],
        body,
        "{}",
        pair.transcript()
    );
    pair.advance(MOMENT);
    assert_eq!(
        pair.client.envoy.routes()["r"],
        body,
        "{}",
        pair.transcript()
    );
}

#[test]
fn a_cluster_that_an_earlier_publication_brought_for_another_route_costs_two_seconds() {
    for kind in EnvoyMux::ALL {
        for cluster in [fixture::cluster("b"), fixture::cluster("b").bad()] {
            let (source, mut pair) = neighbours(kind);
            source.put([cluster, fixture::route("s", ["b"])]);
            pair.end_delays();
            pair.advance(secs(1));
            assert_eq!(steps_aside(&pair.take_events()), [(Overridden, None)]);
            source.put([fixture::route("r", ["a", "b"])]);
            expect_commit(&mut pair, secs(2), "to=a to=b");
        }
    }
}

#[test]
fn a_wait_starts_with_the_route_and_its_end_names_the_cluster() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = neighbours(kind);
        source.put([fixture::cluster("b")]);
        pair.advance(secs(1));
        source.put([fixture::route("r", ["b"])]);
        expect_commit(&mut pair, SHORT_WAIT, "to=b");
        let events = pair.take_events();
        assert_eq!(steps_aside(&events), [(TimeLimit, None)]);
        let is_named = |event: &Event| {
            matches!(event, Event::SteppedAside { type_url, name, awaits, .. }
                if (type_url, name.as_str(), awaits.as_deref()) == (&ROUTE, "r", Some("b")))
        };
        assert!(events.iter().any(is_named), "{events:?}");
    }
}

/// A client that gets the types which it does not subscribe to here over other streams.
fn partly_served(setup: Setup, names: &[(TypeUrl, &str)]) -> (TestSource, Pair<PlainClient>) {
    let source = TestSource::new();
    publish(&source, routed_to("a"));
    let mut pair = Pair::open(PlainClient::delta(), &source, setup);
    for (url, name) in names {
        pair.client.subscribe(url, [*name]);
    }
    pair.drive();
    (source, pair)
}

#[test]
fn routes_do_not_wait_if_their_listener_changes_on_another_stream() {
    let names = [(CLUSTER, "*"), (ENDPOINT, "a"), (ROUTE, "r")];
    let listener = || fixture::listener("l", "r");
    for (listener, route, reasons) in [
        (listener(), "to=a", &[][..]),
        (
            listener().revision(2),
            "to=late",
            &[(OtherStream, Some("l"))],
        ),
    ] {
        let (source, mut pair) = partly_served(setup(), &names);
        let moved: [Fixture; 2] = [fixture::cluster("late"), fixture::route("r", ["late"])];
        source.put(moved.into_iter().chain([listener]));
        pair.advance(secs(1));
        assert_eq!(pair.client.resources(&ROUTE)["r"].body(), route);
        assert_eq!(steps_aside(&pair.take_events()), reasons);
    }
}

#[derive(Debug)]
struct RoutesElsewhere;

impl References for RoutesElsewhere {
    fn facts(&self, type_url: &TypeUrl, body: &Bytes) -> Facts {
        let facts = FixtureReferences::default().facts(type_url, body);
        let mark = |of: &Reference| of.clone().with_own_stream(*of.target() == ROUTE);
        let references = Vec::from_iter(facts.references().iter().map(mark));
        Facts::new(references, facts.ready_when())
    }
}

#[test]
fn the_cluster_of_routes_on_another_stream_keeps_its_grace_period() {
    let config = Setup::default_config().with_references(Arc::new(RoutesElsewhere));
    let (source, mut pair) = partly_served(Setup::default().with_config(config), &[(CLUSTER, "*")]);
    publish(&source, routed_to("b"));
    pair.advance(times().grace_period() - MOMENT);
    assert_eq!(pair.client.resources(&CLUSTER).len(), 2);
    pair.advance(MOMENT);
    assert_eq!(pair.client.resources(&CLUSTER).len(), 1);
}
