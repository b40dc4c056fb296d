//! A move from a working backend to a cluster whose assignment is empty waits for the endpoints.
//!
//! Fixtures have no routes to compare, so they get only the short wait. `judge/canaries.rs` has the long one.

use portolan_core::Resource;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_engine::StepAsideReason;
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{EnvoyMux, Pair, PlainClient, TestSource};

use crate::transitions::harness::*;

/// The routes of `r` go to `a` and to `canary`, which has no endpoints.
fn with_canary() -> Vec<Fixture> {
    let mut resources = routed_to("a");
    resources[3] = fixture::route("r", ["a", "canary"]);
    resources.extend([fixture::cluster("canary"), fixture::no_endpoints("canary")]);
    resources
}

#[test]
fn a_move_ends_its_wait_when_the_cluster_has_endpoints() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        publish(&source, with_canary());
        pair.advance(secs(1));
        assert_eq!(pair.client.envoy.routes()["r"], "to=a", "{kind:?}");
        source.put([fixture::endpoints("canary", "2")]);
        pair.drive();
        assert_eq!(
            pair.client.envoy.routes()["r"],
            "to=a to=canary",
            "{kind:?}"
        );
        expect_no_faults(&pair);
    }
}

#[test]
fn a_move_to_a_cluster_that_stays_empty_ends_after_the_short_wait() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        publish(&source, with_canary());
        pair.advance(secs(2));
        assert_eq!(
            pair.client.envoy.routes()["r"],
            "to=a to=canary",
            "{kind:?}"
        );
        assert_eq!(
            steps_aside(&pair.take_events()),
            [(StepAsideReason::TimeLimit, None)]
        );
    }
}

#[test]
fn a_move_between_empty_clusters_does_not_wait() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let mut next = with_canary();
        next[1] = fixture::no_endpoints("a");
        publish(&source, next);
        pair.drive();
        assert_eq!(
            pair.client.envoy.routes()["r"],
            "to=a to=canary",
            "{kind:?}"
        );
    }
}

#[test]
fn a_move_waits_after_a_restart_if_the_server_knows_the_old_routes() {
    for kind in EnvoyMux::ALL {
        let (_, mut pair) = serving(kind, routed_to("a"));
        let restarted = TestSource::new();
        publish(&restarted, routed_to("a"));
        publish(&restarted, with_canary());
        pair.connect_to(&restarted);
        pair.advance(secs(1));
        assert_eq!(pair.client.envoy.routes()["r"], "to=a", "{kind:?}");
    }
}

#[test]
fn a_cluster_that_was_scaled_to_zero_delays_no_change_after_a_reconnect() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, with_canary());
        pair.disconnect();
        source.put([fixture::route("r", ["canary", "a"])]);
        pair.connect();
        pair.advance(secs(1));
        assert_eq!(
            pair.client.envoy.routes()["r"],
            "to=canary to=a",
            "{kind:?}"
        );
    }
}

#[test]
fn unhealthy_old_endpoints_shorten_a_wait_and_draining_ones_do_not() {
    const UNHEALTHY: u8 = 2;
    const DRAINING: u8 = 3;
    for (health, route) in [(UNHEALTHY, "to=late"), (DRAINING, "to=a")] {
        let source = TestSource::new();
        publish(&source, routed_to("a"));
        let mut pair = Pair::open(PlainClient::delta(), &source, setup());
        for (url, name) in [
            (CLUSTER, "*"),
            (ENDPOINT, "a"),
            (LISTENER, "*"),
            (ROUTE, "r"),
        ] {
            pair.client.subscribe(&url, [name]);
        }
        pair.drive();
        source.put([fixture::cluster("late"), fixture::route("r", ["late"])]);
        pair.advance(secs(3));
        // Envoy's message with one `lb_endpoints`. Its `cluster_name` has the words of the fixture.
        let mut body = b"\n\x08 host=1 \x12\x04\x12\x02\x10".to_vec();
        body.push(health);
        source.put([Resource::builder(ENDPOINT, "a", body)]);
        pair.advance(secs(1));
        assert_eq!(pair.client.resources(&ROUTE)["r"].body(), "to=a");
        pair.advance(secs(1));
        assert_eq!(pair.client.resources(&ROUTE)["r"].body(), route);
    }
}
