//! A route moves to a new cluster every second, and the client fails over to another replica.

use std::time::Duration;

use portolan_engine::internal::Claims;
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{EnvoyMux, Pair, TestSource};

use crate::transitions::harness::*;

/// One route moves, and the other one's cluster replaces one of its two endpoints.
fn generation(number: u64) -> [Fixture; 6] {
    let web = format!("web-{number}");
    [
        fixture::cluster(&*web),
        fixture::endpoints(&*web, number),
        fixture::cluster("api"),
        fixture::endpoints("api", format!("constant host={number}")),
        fixture::listener("l", "r"),
        fixture::route("r", [&*web, "api"]),
    ]
}

/// An Envoy that missed the generations 1 and 2, and connects to a replica that has them.
fn failed_over(kind: EnvoyMux, round_trip: Duration) -> (TestSource, Pair<CheckedEnvoy>) {
    let setup = setup().with_latency(round_trip / 2);
    let (_, mut pair) = serving_with(kind, setup, generation(0));
    let replica = TestSource::new();
    (0..=2).for_each(|number| publish(&replica, generation(number)));
    pair.connect_to(&replica);
    (replica, pair)
}

fn routes_to(pair: &Pair<CheckedEnvoy>, number: u64) -> bool {
    pair.client.envoy.routes()["r"] == format!("to=web-{number} to=api")
}

#[test]
fn a_route_follows_each_move_if_two_round_trips_fit_between_them() {
    for kind in EnvoyMux::ALL {
        let (replica, mut pair) = failed_over(kind, Duration::from_millis(480));
        // No update waits during the reconnect.
        pair.advance(secs(3));
        pair.take_events();
        pair.client.faults.clear();
        for number in 3..16 {
            publish(&replica, generation(number));
            pair.advance(secs(1));
            if number >= 6 {
                pair.resend_resumed(Claims::All);
                // The newest route is still on its way.
                let follows = routes_to(&pair, number - 1);
                assert!(follows, "{kind:?} {number}\n{}", pair.transcript());
            }
        }
        assert_eq!(steps_aside(&pair.take_events()), [], "{kind:?}");
        expect_no_faults(&pair);
    }
}
