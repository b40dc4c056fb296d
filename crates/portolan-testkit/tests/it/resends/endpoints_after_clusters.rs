//! Endpoints are re-sent after their cluster changed, because the client warms the cluster until they arrive.

use std::time::Duration;

use portolan_core::ResourceTypes;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, PlainClient, Setup, TestSource, fixture};

fn envoy(kind: EnvoyMux) -> (TestSource, Pair<EnvoyClient>) {
    let source = TestSource::new();
    source.put([
        fixture::cluster("a"),
        fixture::cluster("b"),
        fixture::endpoints("a", "1"),
        fixture::endpoints("b", "1"),
    ]);
    let mut pair = Pair::new(EnvoyClient::new(kind), &source);
    pair.drive();
    assert!(pair.client.warming_clusters().is_empty());
    pair.skip();
    (source, pair)
}

#[test]
fn c273_envoy_warms_changed_clusters_without_a_fetch_timeout() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = envoy(kind);
        for revision in 2..5 {
            source.put([fixture::cluster("a").revision(revision)]);
            source.put([fixture::cluster("b").revision(revision)]);
            pair.advance(Duration::from_secs(5));
            assert!(pair.client.warming_clusters().is_empty(), "{kind:?}");
            let a = &pair.client.clusters()["a"];
            assert_eq!(*a, format!("eds=a rev={revision}"), "{kind:?}");
        }
        pair.disconnect();
        source.put([fixture::cluster("a")]);
        pair.connect();
        pair.advance(Duration::from_secs(5));
        assert_eq!(pair.client.clusters()["a"], "eds=a", "{kind:?}");
        assert_eq!(pair.client.fetch_timeouts(), 0, "{kind:?}");
    }
}

#[test]
fn c266_endpoints_are_re_sent_after_their_clusters_before_the_client_reads_either() {
    // Both responses are in flight before the client sends anything.
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = envoy(kind);
        pair.set_reading(false);
        source.put([fixture::cluster("a").revision(2)]);
        pair.drive();
        let transcript = pair.transcript().lines();
        let order: Vec<_> = transcript[transcript.len() - 2..]
            .iter()
            .map(|l| &l[..5])
            .collect();
        assert_eq!(order, ["< CDS", "< EDS"], "{kind:?}");
        pair.set_reading(true);
        pair.drive();
        assert!(pair.client.warming_clusters().is_empty(), "{kind:?}");
    }
}

#[test]
fn c265_only_the_endpoints_of_the_changed_cluster_are_re_sent() {
    for kind in EnvoyMux::ALL {
        let source = TestSource::new();
        let names: Vec<_> = (0..100).map(|i| format!("c{i:02}")).collect();
        source.put(names.iter().map(fixture::cluster));
        source.put(names.iter().map(|n| fixture::endpoints(n, "1")));
        let mut pair = Pair::new(EnvoyClient::new(kind), &source);
        pair.drive();
        assert_eq!(pair.client.clusters().len(), 100);
        pair.skip();
        source.put([fixture::cluster("c42").revision(2)]);
        pair.drive();
        let answers = pair.transcript().lines().iter().rev().take(5);
        let answer = answers
            .filter(|l| l.starts_with("< EDS"))
            .collect::<Vec<_>>();
        assert_eq!(answer.len(), 1, "{kind:?}");
        assert!(answer[0].ends_with("[c42]"), "{kind:?}: {}", answer[0]);
        assert!(pair.client.warming_clusters().is_empty());
    }
}

#[test]
fn a_new_cluster_gets_its_endpoints_once() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = envoy(kind);
        source.put([fixture::cluster("c")]);
        source.put([fixture::endpoints("c", "1")]);
        pair.drive();
        let lines = pair.transcript().lines();
        let responses = lines
            .iter()
            .filter(|l| l.starts_with("< EDS") && l.ends_with("[c]"));
        assert_eq!(responses.count(), 1, "{kind:?}\n{}", pair.transcript());
        assert_eq!(pair.client.endpoints("c"), Some("host=1"));
    }
}

#[test]
fn clusters_and_endpoints_that_change_together_are_sent_once() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = envoy(kind);
        source.put([
            fixture::cluster("a").revision(2),
            fixture::endpoints("a", "2"),
        ]);
        pair.drive();
        let lines = pair.transcript().lines();
        let responses = lines
            .iter()
            .filter(|l| l.starts_with("< EDS") && l.contains("a@2"));
        assert_eq!(responses.count(), 1, "{kind:?}\n{}", pair.transcript());
        assert_eq!(pair.client.endpoints("a"), Some("host=2"));
    }
}

#[test]
fn endpoints_are_re_sent_for_a_changed_cluster_while_another_one_warms() {
    // Envoy withholds the ACKs of clusters meanwhile, but applies the responses.
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = envoy(kind);
        source.put([fixture::cluster("c")]);
        pair.drive();
        assert_eq!(pair.client.warming_clusters().len(), 1, "{kind:?}");
        source.put([fixture::cluster("a").revision(2)]);
        pair.drive();
        source.put([fixture::endpoints("a", "2")]);
        pair.drive();
        pair.advance(Duration::from_secs(5));
        assert_eq!(pair.client.clusters()["a"], "eds=a rev=2", "{kind:?}");
        assert_eq!(pair.client.warming_clusters().len(), 1, "{kind:?}");
        source.put([fixture::endpoints("c", "1")]);
        pair.drive();
        assert!(pair.client.warming_clusters().is_empty(), "{kind:?}");
        assert_eq!(pair.client.fetch_timeouts(), 0, "{kind:?}");
    }
}

#[test]
fn envoy_sends_the_newest_withheld_ack_in_sotw_and_all_in_delta() {
    let run = |kind| {
        let (source, mut pair) = envoy(kind);
        source.put([fixture::cluster("c")]);
        pair.drive();
        for revision in 2..4 {
            source.put([fixture::static_cluster("s").revision(revision)]);
            pair.drive();
            source.put([fixture::endpoints("a", revision)]);
            pair.drive();
        }
        pair.skip();
        source.put([fixture::endpoints("c", "1")]);
        pair.drive();
        let lines = pair.transcript().lines().to_vec();
        lines
            .into_iter()
            .rev()
            .take(5)
            .filter(|l| l.starts_with("> ACK CDS"))
            .count()
    };
    assert_eq!(run(EnvoyMux::Legacy), 1);
    assert_eq!(run(EnvoyMux::Unified), 1);
    assert_eq!(run(EnvoyMux::Delta), 3);
}

#[test]
fn c270_a_changed_listener_does_not_re_send_its_route_configuration() {
    // Envoy keeps the route configuration.
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = envoy(kind);
        source.put([fixture::listener("l", "r"), fixture::route("r", ["a"])]);
        pair.drive();
        pair.skip();
        source.put([fixture::listener("l", "r").revision(2)]);
        pair.drive();
        let last = pair.transcript().lines().last().unwrap().clone();
        assert!(last.starts_with("> ACK LDS"), "{kind:?}: {last}");
        assert_eq!(pair.client.listeners()["l"], "rds=r rev=2");
    }
}

#[test]
fn c271_a_listener_that_moves_to_another_route_configuration_gets_it() {
    let (source, mut pair) = envoy(EnvoyMux::Legacy);
    source.put([
        fixture::listener("l", "r1"),
        fixture::route("r1", ["a"]),
        fixture::route("r2", ["b"]),
    ]);
    pair.drive();
    pair.skip();
    source.put([fixture::listener("l", "r2")]);
    pair.drive();
    pair.expect([
        "< LDS v3 n6 [l@2]",
        "> RDS [r1 r2] v=v1 n=n5",
        "< RDS v1 n7 [r2]",
        "> ACK LDS n6",
        "> ACK RDS n7",
    ]);
    pair.advance(Duration::from_mins(10));
    pair.expect(["-- 600s", "> RDS [r2] v=v1 n=n7"]);
}

#[test]
fn two_clusters_may_share_their_endpoints() {
    for kind in EnvoyMux::ALL {
        let source = TestSource::new();
        source.put([
            fixture::cluster("a").service("s"),
            fixture::endpoints("s", "1"),
        ]);
        let mut pair = Pair::new(EnvoyClient::new(kind), &source);
        pair.drive();
        source.put([fixture::cluster("b").service("s")]);
        pair.drive();
        assert!(
            pair.client.warming_clusters().is_empty(),
            "{kind:?}\n{}",
            pair.transcript()
        );
    }
}

#[test]
fn the_missing_endpoints_of_a_changed_cluster_are_sent_when_they_exist() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = envoy(kind);
        source.edit(|snapshot| {
            snapshot.remove(&ENDPOINT, "a");
            snapshot
                .upsert(fixture::cluster("a").revision(2).into())
                .unwrap();
        });
        pair.drive();
        source.put([fixture::endpoints("a", "1")]);
        pair.drive();
        assert!(
            pair.client.warming_clusters().is_empty(),
            "{kind:?}\n{}",
            pair.transcript()
        );
        assert_eq!(pair.client.endpoints("a"), Some("host=1"), "{kind:?}");
    }
}

#[test]
fn endpoints_are_re_sent_after_clusters_even_if_their_type_ranks_before_them() {
    let types = ResourceTypes::well_known();
    let endpoints = types.get(&ENDPOINT).with_rank(50);
    let config = Setup::default_config().with_types(types.with(endpoints));
    let source = TestSource::new();
    source.put([fixture::cluster("a"), fixture::endpoints("a", "1")]);
    let setup = Setup::default().with_config(config);
    let mut pair = Pair::open(EnvoyClient::new(EnvoyMux::Delta), &source, setup);
    pair.drive();
    pair.skip();
    source.put([fixture::cluster("a").revision(2)]);
    pair.drive();
    pair.expect([
        "< CDS n4 [a@2]",
        "< EDS n5 [a]",
        "> ACK CDS n4",
        "> ACK EDS n5",
    ]);
}

#[test]
fn re_sending_endpoints_can_be_switched_off() {
    let source = TestSource::new();
    source.put([fixture::cluster("a"), fixture::endpoints("a", "1")]);
    let config = Setup::default_config().with_resend(false);
    let setup = Setup::default().with_config(config);
    let mut pair = Pair::open(EnvoyClient::new(EnvoyMux::Delta), &source, setup);
    pair.drive();
    source.put([fixture::cluster("a").revision(2)]);
    pair.advance(Duration::from_millis(14_999));
    assert_eq!(pair.client.warming_clusters().len(), 1);
    pair.advance(Duration::from_millis(1));
    assert_eq!(pair.client.fetch_timeouts(), 1);
    assert_eq!(pair.client.endpoints("a"), Some("host=1"), "from its cache");
}

#[test]
fn if_switched_off_a_reconnecting_client_is_not_re_sent_its_endpoints() {
    let source = TestSource::new();
    source.put([fixture::cluster("a")]);
    source.put([fixture::endpoints("a", "1").version("1")]);
    for on in [true, false] {
        let config = Setup::default_config().with_resend(on);
        let setup = Setup::default().with_config(config);
        let mut pair = Pair::open(PlainClient::delta(), &source, setup);
        pair.client.subscribe(&CLUSTER, []);
        pair.drive();
        pair.client.resume(&ENDPOINT, ["a"], [("a", "1")]);
        pair.drive();
        assert_eq!(pair.client.resource_names(&ENDPOINT).len(), usize::from(on));
    }
}

#[test]
fn a_client_without_endpoint_subscriptions_is_sent_none_after_a_changed_cluster() {
    let source = TestSource::new();
    source.put([fixture::cluster("a"), fixture::endpoints("a", "1")]);
    let mut pair = Pair::new(PlainClient::delta(), &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&LISTENER, []);
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.drive();
    pair.skip();
    source.put([fixture::cluster("a").revision(2)]);
    pair.drive();
    pair.expect(["< CDS n4 [a@2]", "> ACK CDS n4"]);
}

#[test]
fn c115_clusters_requested_again_without_a_nonce_are_followed_by_their_endpoints() {
    let source = TestSource::new();
    source.put([fixture::cluster("a"), fixture::endpoints("a", "1")]);
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    pair.client.subscribe(&CLUSTER, ["a"]);
    pair.client.subscribe(&ENDPOINT, ["a"]);
    pair.drive();
    pair.skip();
    let mut afresh = pair.client.sotw_request(&CLUSTER, ["a"]);
    afresh.nonce.clear();
    pair.client.send(afresh);
    pair.drive();
    pair.expect([
        "> CDS [a] v=v1 n=",
        "< CDS v1 n3 [a]",
        "< EDS v1 n4 [a]",
        "> ACK CDS n3",
        "> ACK EDS n4",
    ]);
}

#[test]
fn c268_c086_an_up_to_date_endpoint_wildcard_is_re_sent_those_of_newly_sent_clusters() {
    let source = TestSource::new();
    source.put([fixture::cluster("a"), fixture::endpoints("a", "1")]);
    source.put([fixture::endpoints("b", "1")]);
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    pair.client.subscribe(&ENDPOINT, ["*"]);
    pair.drive();
    let mut again = pair.client.sotw_request(&ENDPOINT, ["*"]);
    pair.disconnect();
    pair.connect();
    pair.skip();
    pair.set_window(0);
    again.nonce.clear();
    pair.client.send(again);
    pair.client.subscribe(&CLUSTER, []);
    pair.drive();
    pair.set_window(2);
    pair.drive();
    pair.expect([
        "> EDS [*] v=v1 n=",
        "> CDS [] v= n=",
        "< CDS v1 n1 [a]",
        "< EDS v1 n2 [a]",
        "> ACK CDS n1",
        "> ACK EDS n2",
    ]);
}
