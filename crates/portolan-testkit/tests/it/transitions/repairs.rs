//! The repair of a NACKed resource waits for its new cluster, unless the client combines two configurations.

use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{EnvoyMux, Pair, TestSource};

use crate::transitions::harness::*;

fn route(pair: &Pair<CheckedEnvoy>) -> String {
    pair.client.envoy.routes()["r"].clone()
}

fn bad_route(revision: u32) -> Fixture {
    fixture::route("r", ["a"]).revision(revision).bad()
}

/// The route moves from `a` to a cluster without endpoints.
fn repair() -> [Fixture; 2] {
    [fixture::cluster("late"), fixture::route("r", ["late"])]
}

/// Publishes each list of changes and then the repair. Returns whether the route waits for its cluster.
fn waits_after(kind: EnvoyMux, publications: &[&[Fixture]]) -> bool {
    let other = [
        fixture::static_cluster("s"),
        fixture::listener("m", "other").port(2),
        fixture::route("other", ["s"]),
    ];
    let mut first = routed_to("a");
    first[2] = fixture::listener("l", "r").port(1);
    let (source, mut pair) = serving(kind, first.into_iter().chain(other));
    for changes in publications {
        source.put(changes.iter().cloned());
        pair.advance(secs(10));
    }
    source.put(repair());
    pair.advance(secs(1));
    route(&pair) != "to=late"
}

#[test]
fn the_repair_of_a_route_loses_no_request() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        for revision in [1, 2] {
            source.put([bad_route(revision)]);
            pair.advance(secs(1));
        }
        let mut moved = routed_to("b");
        let endpoints = moved.remove(1);
        publish(&source, moved);
        pair.advance(secs(1));
        assert_eq!(route(&pair), "to=a", "{}", pair.transcript());
        source.put([endpoints]);
        pair.advance(secs(10));
        expect_only(&pair, "b");
    }
}

#[test]
fn the_repair_of_a_listener_loses_no_request() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, inline(&["a"], "a"));
        source.put([fixture::tcp_listener("l").routes_to("a").bad()]);
        pair.advance(secs(1));
        let mut moved = inline(&["b"], "b");
        let endpoints = moved.remove(1);
        publish(&source, moved);
        pair.advance(secs(1));
        source.put([endpoints]);
        pair.advance(DRAIN + secs(10));
        expect_only(&pair, "b");
    }
}

#[test]
fn a_repair_waits_although_other_units_changed() {
    let other = |revision| fixture::route("other", ["s"]).revision(revision);
    for kind in EnvoyMux::ALL {
        assert!(waits_after(
            kind,
            &[&[bad_route(1)], &[other(1)], &[other(2)]]
        ));
    }
}

#[test]
fn a_repair_does_not_wait_if_the_client_took_another_change_of_the_unit() {
    let listener = || fixture::listener("l", "r").port(1).revision(2);
    for kind in EnvoyMux::ALL {
        assert!(!waits_after(kind, &[&[bad_route(1), listener()]]));
        assert!(!waits_after(kind, &[&[bad_route(1)], &[listener()]]));
    }
}

#[test]
fn a_repair_does_not_wait_if_the_cluster_of_the_previous_version_was_replaced() {
    for kind in EnvoyMux::ALL {
        let moved = fixture::route("r", ["s"]).bad();
        assert!(!waits_after(
            kind,
            &[&[moved], &[fixture::endpoints("a", "2")]]
        ));
    }
}

/// The secret arrives with the NACKed listener, so the publication with the repair does not change it.
#[test]
fn a_repair_does_not_wait_if_a_secret_of_the_previous_version_changed() {
    let listener = |cluster| {
        fixture::tcp_listener("l")
            .uses_secret("site")
            .routes_to(cluster)
    };
    for kind in EnvoyMux::ALL {
        for (secret, waits) in [("site", false), ("unused", true)] {
            let first = [
                fixture::static_cluster("a"),
                fixture::secret("site"),
                listener("a"),
            ];
            let (source, mut pair) = serving(kind, first);
            source.put([listener("a").bad(), fixture::secret(secret).revision(2)]);
            pair.advance(secs(1));
            source.put([fixture::cluster("late"), listener("late")]);
            pair.advance(secs(1));
            let has_old_listener = pair.client.envoy.listeners()["l"].contains("to=a");
            assert_eq!(has_old_listener, waits, "{}", pair.transcript());
        }
    }
}

/// On a shared listener, some other service replaces its pods at almost any time.
#[test]
fn a_repair_waits_although_another_service_of_the_listener_replaced_its_pods() {
    for kind in EnvoyMux::ALL {
        let mut first = routed_to("a");
        first[2] = fixture::listener("l", "r").uses_routes("neighbour");
        first.extend([
            fixture::cluster("busy"),
            fixture::endpoints("busy", "1"),
            fixture::route("neighbour", ["busy"]),
        ]);
        let (source, mut pair) = serving(kind, first);
        for change in [bad_route(1), fixture::endpoints("busy", "2")] {
            source.put([change]);
            pair.advance(secs(1));
        }
        source.put(repair());
        pair.advance(secs(1));
        assert_eq!(route(&pair), "to=a", "{}", pair.transcript());
        source.put([fixture::endpoints("late", "1")]);
        pair.advance(secs(1));
        assert_eq!(route(&pair), "to=late", "{}", pair.transcript());
        expect_no_faults(&pair);
    }
}

#[test]
fn a_repair_does_not_wait_if_it_changes_the_routes_of_a_backend_that_was_replaced_earlier() {
    for kind in EnvoyMux::ALL {
        assert!(!waits_after(
            kind,
            &[&[bad_route(1)], &[fixture::endpoints("a", "2")]]
        ));
    }
}

/// The NACK of the other listener keeps the baseline from before the route moved to `s`.
#[test]
fn a_repair_does_not_wait_if_the_client_has_a_later_version_than_the_baseline() {
    for kind in EnvoyMux::ALL {
        let stuck = fixture::listener("m", "other").port(2).bad();
        let reused = fixture::static_cluster("s").revision(2);
        let publications: [&[_]; 4] = [
            &[stuck],
            &[fixture::route("r", ["s"])],
            &[bad_route(1)],
            &[reused],
        ];
        assert!(!waits_after(kind, &publications));
    }
}

/// The restarted server has never seen the client's routes, nor the endpoints with which they were published.
#[test]
fn a_repair_does_not_wait_if_the_nacked_version_waited_during_a_reconnect() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        source.put([fixture::endpoints("a", "2"), bad_route(1)]);
        pair.advance(secs(1));

        let restarted = TestSource::new();
        let mut all = routed_to("a");
        all[1] = fixture::endpoints("a", "2");
        all[3] = fixture::route("r", ["a", "b"]).bad();
        all.push(fixture::cluster("b"));
        publish(&restarted, all);
        pair.connect_to(&restarted);
        pair.advance(secs(1));
        restarted.put([fixture::endpoints("b", "1")]);
        pair.advance(secs(10));

        restarted.put(repair());
        pair.advance(secs(1));
        assert_eq!(route(&pair), "to=late", "{}", pair.transcript());
    }
}
