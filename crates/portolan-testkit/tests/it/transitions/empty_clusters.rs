//! A move from a working backend to a cluster whose assignment is empty waits for the endpoints.
//!
//! Fixtures have no routes to compare, so they get only the short wait. `judge/canaries.rs` has the long one.

use portolan_engine::StepAsideReason;
use portolan_testkit::EnvoyMux;
use portolan_testkit::fixture::{self, Fixture};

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
