//! Envoy applies a part of a response and NACKs it. Then the server restarts with the configuration before that response.
//!
//! These NACKs list no names or are lost, so the server cannot confirm the applied part. In delta, only the full re-send repairs that.

use portolan_engine::internal::Claims;
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{EnvoyMux, TestSource};

use crate::transitions::harness::*;

#[test]
fn a_resend_undoes_the_applied_part_of_a_response_that_another_server_sent() {
    let without = |at| {
        let mut all = routed_to("a");
        drop(all.remove(at));
        all
    };
    let changes: [(Vec<Fixture>, Vec<Fixture>); 2] = [
        (without(2), vec![fixture::tcp_listener("m").bad()]),
        (
            without(0),
            vec![
                fixture::cluster("a").revision(2),
                fixture::cluster("b").bad(),
            ],
        ),
    ];
    for (kind, (rest, changed)) in EnvoyMux::ALL
        .into_iter()
        .flat_map(|kind| changes.clone().map(|of| (kind, of)))
    {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let state = |envoy: &CheckedEnvoy| (envoy.envoy.listeners(), envoy.envoy.clusters());
        let good = state(&pair.client);
        publish(&source, rest.into_iter().chain(changed));
        pair.advance(secs(1));
        let restarted = TestSource::new();
        publish(&restarted, routed_to("a"));
        pair.connect_to(&restarted);
        pair.advance(secs(3));
        assert_ne!(
            state(&pair.client),
            good,
            "the versions hide the difference"
        );

        assert!(!pair.resend_resumed(Claims::All));
        pair.advance(secs(1));
        assert_eq!(state(&pair.client), good, "{kind:?}\n{}", pair.transcript());
        assert_eq!(pair.client.envoy.endpoints("a"), Some("host=1"));
        pair.skip();
        pair.resend_resumed(Claims::All);
        pair.drive();
        pair.expect_quiet();
    }
}

/// A store can only know of the NACKs that a server has read, so it cannot show that the re-send is unnecessary.
#[test]
fn a_resend_is_needed_although_no_server_has_read_a_nack() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let good = pair.client.envoy.listeners();
        // The server crashes while the NACK is on its way.
        pair.set_sending(false);
        let mut changed = routed_to("a");
        changed[2] = fixture::tcp_listener("m").bad();
        publish(&source, changed);
        pair.drive();
        let restarted = TestSource::new();
        publish(&restarted, routed_to("a"));
        pair.connect_to(&restarted);
        pair.set_sending(true);
        pair.advance(secs(600));
        assert_eq!(nacks(&pair.take_events()), 0, "{}", pair.transcript());
        assert!(pair.client.envoy.listeners().is_empty(), "{kind:?}");

        pair.resend_resumed(Claims::All);
        pair.advance(secs(1));
        assert_eq!(pair.client.envoy.listeners(), good, "{kind:?}");
    }
}
