//! A resource that Envoy NACKed because of an unknown cluster, or of another host's domain, is re-sent when that cause ends.

use portolan_core::well_known::{CLUSTER, LISTENER, VIRTUAL_HOST};
use portolan_core::{Resource, ResourceBuilder};
use portolan_engine::{ErrorDetail, SessionConfig};
use portolan_testkit::fixture::{Fixture, listener, route, static_cluster, tcp_listener};
use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, PlainClient, Setup, TestSource};

use crate::protobuf::field;
use crate::transitions::harness::{both, nacks, ordered, secs, setup};

/// A listener with inline routes, and a route configuration with `validate_clusters`.
fn users_of(clusters: &[&str]) -> [Fixture; 2] {
    let inline = tcp_listener("inline").port(1);
    let inline = clusters.iter().fold(inline, Fixture::routes_to);
    [inline, route("r", clusters)].map(Fixture::validates_clusters)
}

fn for_each_envoy(case: impl Fn(TestSource, Pair<EnvoyClient>)) {
    for kind in EnvoyMux::ALL {
        for setup in [setup(), ordered()] {
            let source = TestSource::new();
            source.put([static_cluster("old"), listener("rds", "r").port(2)]);
            source.put(users_of(&["old"]));
            let envoy = EnvoyClient::new(kind).with_named_errors(true);
            let mut pair = Pair::open(envoy, &source, setup);
            pair.drive();
            case(source, pair);
        }
    }
}

#[track_caller]
fn expect_routes(pair: &Pair<EnvoyClient>, cluster: &str) {
    let envoy = &pair.client;
    for body in [&envoy.listeners()["inline"], &envoy.routes()["r"]] {
        let route = format!("to={cluster}");
        assert!(body.contains(&route), "{}", pair.transcript());
    }
}

#[test]
fn routes_arrive_after_the_correction_of_their_cluster() {
    for_each_envoy(|source, mut pair| {
        source.put([static_cluster("new").bad()]);
        source.put(users_of(&["new"]));
        pair.advance(secs(5));
        expect_routes(&pair, "old");
        source.put([static_cluster("new")]);
        pair.advance(secs(1));
        expect_routes(&pair, "new");
    });
}

#[test]
fn routes_arrive_if_their_cluster_is_applied_beside_an_invalid_one() {
    for_each_envoy(|source, mut pair| {
        source.put(users_of(&["new"]));
        pair.advance(secs(5));
        source.put([static_cluster("new"), static_cluster("other").bad()]);
        pair.advance(secs(1));
        expect_routes(&pair, "new");
    });
}

#[test]
fn c196_an_invalid_resource_is_re_sent_once_for_each_of_its_new_clusters() {
    for_each_envoy(|source, mut pair| {
        source.put(users_of(&["old", "a", "b"]).map(Fixture::bad));
        pair.advance(secs(5));
        assert_eq!(nacks(&pair.take_events()), 2);
        for (cluster, expected) in [
            (static_cluster("a"), 2),
            (static_cluster("a").revision(2), 0),
            (static_cluster("old").revision(2), 0),
            (static_cluster("unrelated"), 0),
            (static_cluster("b"), 2),
        ] {
            source.put([cluster]);
            pair.advance(secs(60));
            let events = pair.take_events();
            assert_eq!(nacks(&events), expected, "{}", pair.transcript());
        }
    });
}

#[test]
fn a_listener_is_re_sent_if_its_nack_follows_the_ack_of_its_cluster() {
    for client in both() {
        let source = TestSource::new();
        source.put([static_cluster("old"), tcp_listener("l").routes_to("old")]);
        let mut pair = Pair::open(client, &source, ordered());
        pair.client.subscribe(&CLUSTER, []);
        pair.client.subscribe(&LISTENER, []);
        pair.drive();
        pair.client.set_acks(false);
        source.put([static_cluster("new"), tcp_listener("l").routes_to("new")]);
        pair.drive();
        pair.client.ack(&CLUSTER);
        pair.drive();
        for resends in [1, 0] {
            let before = pair.client.received().len();
            pair.client.nack(&LISTENER);
            pair.advance(secs(10));
            let sent = pair.client.received().len() - before;
            assert_eq!(sent, resends, "{}", pair.transcript());
        }
    }
}

fn host(name: &str, domain: &str) -> ResourceBuilder {
    let body = [field(1, name), field(2, domain)].concat();
    Resource::builder(VIRTUAL_HOST, name, body)
}

#[test]
fn a_discovered_host_is_re_sent_when_another_host_gives_up_its_domain() {
    const DUPLICATE: &str =
        "Only unique values for domains are permitted. Duplicate entry of domain web in route r";
    for is_deleted in [true, false] {
        let source = TestSource::new();
        source.put([host("r/owner", "Web"), host("r/other", "webshop")]);
        let setup = Setup::default().with_config(SessionConfig::default());
        let mut pair = Pair::open(PlainClient::delta(), &source, setup);
        let names = ["r/owner", "r/other", "r/rival"];
        pair.client.subscribe(&VIRTUAL_HOST, names);
        pair.drive();
        pair.client.set_acks(false);
        source.put([host("r/rival", "web")]);
        pair.drive();
        let nonce = pair.client.nonce(&VIRTUAL_HOST);
        let error = Some(ErrorDetail::new(13, DUPLICATE));
        pair.client.answer(&VIRTUAL_HOST, &nonce, error);
        pair.client.set_acks(true);
        let count_sent = |pair: &mut Pair<PlainClient>| {
            pair.advance(secs(10));
            let responses = pair.client.received().iter();
            responses
                .filter(|response| response.resources.get("r/rival").is_some())
                .count()
        };

        source.put([host("r/other", "shop")]);
        assert_eq!(count_sent(&mut pair), 1, "{}", pair.transcript());
        if is_deleted {
            source.remove(&VIRTUAL_HOST, ["r/owner"]);
        } else {
            source.put([host("r/owner", "blog")]);
        }
        assert_eq!(count_sent(&mut pair), 2, "{}", pair.transcript());
        let last = pair.client.received().last().expect("a response");
        assert!(last.resources.get("r/owner").is_none() && last.removed.is_empty());
    }
}
