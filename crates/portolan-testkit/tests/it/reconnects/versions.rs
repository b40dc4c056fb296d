//! A reconnecting client is sent only what changed, and never waits for resources that exist.

use std::assert_matches;
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, VIRTUAL_HOST};
use portolan_core::{Node, Snapshot, TypeUrl};
use portolan_engine::{Event, Limits, ProtocolError};
use portolan_testkit::{
    EnvoyClient, EnvoyMux, GrpcClient, Pair, PlainClient, Setup, TestSource, fixture,
};

fn publish_all(source: &TestSource) {
    source.put([
        fixture::cluster("a"),
        fixture::endpoints("a", "1"),
        fixture::listener("l", "r"),
        fixture::route("r", ["a"]),
    ]);
}

fn envoy(kind: EnvoyMux) -> (TestSource, Pair<EnvoyClient>) {
    let source = TestSource::new();
    publish_all(&source);
    let mut pair = Pair::new(EnvoyClient::new(kind), &source);
    pair.drive();
    pair.skip();
    (source, pair)
}

fn set_version(snapshot: &Snapshot, url: &TypeUrl) -> String {
    let set = snapshot.set(url).expect("it speaks for all types");
    set.version().as_str().to_owned()
}

#[test]
fn c085_c086_in_sotw_an_up_to_date_wildcard_is_not_answered_and_names_are() {
    let (_, mut pair) = envoy(EnvoyMux::Legacy);
    pair.connect();
    pair.drive();
    pair.expect([
        "-- stream 2",
        "> CDS [] v=v1 n=",
        "> EDS [a] v=v1 n=",
        "< EDS v1 n1 [a]",
        "> LDS [] v=v1 n=",
        "> RDS [r] v=v1 n=",
        "< RDS v1 n2 [r]",
        "> ACK EDS n1",
        "> ACK RDS n2",
    ]);
}

#[test]
fn c086_an_up_to_date_wildcard_that_adds_a_name_is_answered() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a")]);
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    pair.client.subscribe(&CLUSTER, ["*"]);
    pair.drive();
    pair.connect();
    pair.set_window(0);
    pair.client.subscribe(&CLUSTER, ["*"]);
    pair.client.subscribe(&CLUSTER, ["*", "b"]);
    pair.drive();
    pair.skip();
    pair.set_window(usize::MAX);
    pair.drive();
    pair.expect(["< CDS v1 n1 [a]", "> ACK CDS n1"]);
}

#[test]
fn changes_are_sent_after_a_reconnect_without_responses() {
    let (source, mut pair) = envoy(EnvoyMux::Legacy);
    pair.connect();
    pair.drive();
    pair.skip();
    source.put([fixture::cluster("a").revision(2)]);
    pair.drive();
    pair.expect([
        "< CDS v2 n3 [a@2]",
        "< EDS v1 n4 [a]",
        "> EDS [a] v=v1 n=n1",
        "> ACK CDS n3",
        "> ACK EDS n4",
    ]);
}

#[test]
fn c087_changes_during_a_disconnect_are_sent() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = envoy(kind);
        pair.disconnect();
        source.put([fixture::cluster("a").revision(2), fixture::cluster("b")]);
        source.put([fixture::endpoints("b", "1")]);
        source.remove(&LISTENER, ["l"]);
        pair.connect();
        pair.drive();
        assert_eq!(
            pair.client.clusters().len(),
            2,
            "{kind:?}\n{}",
            pair.transcript()
        );
        assert_eq!(pair.client.clusters()["a"], "eds=a rev=2");
        assert!(pair.client.listeners().is_empty());
        assert_eq!(pair.client.fetch_timeouts(), 0);
    }
}

#[test]
fn c087_c094_an_unknown_version_is_answered_in_full() {
    let source = TestSource::new();
    publish_all(&source);
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    let mut request = pair.client.sotw_request(&CLUSTER, [""; 0]);
    request.version = "garbage".into();
    pair.client.send(request);
    pair.drive();
    pair.expect(["> CDS [] v=garbage n=", "< CDS v1 n1 [a]", "> ACK CDS n1"]);
}

/// A source with cluster `a` and the label `7`.
fn labelled_cluster() -> TestSource {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a")]);
    source.edit(|snapshot| {
        snapshot.set_label(CLUSTER, "7");
    });
    source
}

#[test]
fn a_label_is_not_trusted_as_a_version() {
    let source = labelled_cluster();
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    let mut request = pair.client.sotw_request(&CLUSTER, [""; 0]);
    request.version = "7".into();
    pair.client.send(request);
    pair.drive();
    pair.expect(["> CDS [] v=7 n=", "< CDS 7 n1 [a]", "> ACK CDS n1"]);
}

#[test]
fn a_content_version_is_trusted_whatever_the_label() {
    let source = labelled_cluster();
    let current = set_version(&source.snapshot().unwrap(), &CLUSTER);
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    let mut request = pair.client.sotw_request(&CLUSTER, [""; 0]);
    request.version = format!("{current}*");
    pair.client.send(request);
    pair.drive();
    pair.expect(["> CDS [] v=v1 n="]);
}

#[test]
fn a_wildcard_after_a_subscription_to_names_is_answered_with_all_resources() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a"), fixture::static_cluster("b")]);
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    pair.client.subscribe(&CLUSTER, ["a"]);
    pair.drive();
    pair.expect(["> CDS [a] v= n=", "< CDS v1 n1 [a]", "> ACK CDS n1"]);
    let mut request = pair.client.sotw_request(&CLUSTER, [""; 0]);
    request.version = set_version(&source.snapshot().unwrap(), &CLUSTER);
    request.nonce.clear();
    pair.connect();
    pair.skip();
    pair.client.send(request);
    pair.drive();
    pair.expect(["> CDS [] v=v1 n=", "< CDS v1 n1 [a b]", "> ACK CDS n1"]);
}

#[test]
fn c085_an_up_to_date_wildcard_with_names_is_answered() {
    let source = TestSource::new();
    source.put([
        fixture::static_cluster("a"),
        fixture::static_cluster("od").on_demand(true),
    ]);
    let current = set_version(&source.snapshot().unwrap(), &CLUSTER);
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    let mut request = pair.client.sotw_request(&CLUSTER, ["*", "od"]);
    request.version = current;
    pair.client.send(request);
    pair.drive();
    pair.expect(["> CDS [* od] v=v1 n=", "< CDS v1 n1 [a od]", "> ACK CDS n1"]);
}

/// A client that has all clusters, and reconnects with their version while nothing is published.
fn reconnected_with_current_version() -> (TestSource, Pair<PlainClient>) {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a")]);
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.drive();
    let mut request = pair.client.sotw_request(&CLUSTER, [""; 0]);
    request.nonce.clear();
    source.clear();
    pair.connect();
    pair.skip();
    pair.client.send(request);
    (source, pair)
}

#[test]
fn a_repeated_request_of_an_up_to_date_wildcard_is_not_answered() {
    let (source, mut pair) = reconnected_with_current_version();
    pair.client.subscribe(&CLUSTER, []);
    pair.drive();
    source.put([fixture::static_cluster("a")]);
    pair.drive();
    pair.expect(["> CDS [] v=v1 n=", "> CDS [] v=v1 n="]);
}

#[test]
fn an_up_to_date_wildcard_is_answered_if_a_name_is_added_before_the_publication() {
    let (source, mut pair) = reconnected_with_current_version();
    pair.client.subscribe(&CLUSTER, ["*", "a"]);
    pair.drive();
    source.put([fixture::static_cluster("a")]);
    pair.drive();
    pair.expect([
        "> CDS [] v=v1 n=",
        "> CDS [* a] v=v1 n=",
        "< CDS v1 n1 [a]",
        "> ACK CDS n1",
    ]);
}

#[test]
fn c170_c176_in_delta_unchanged_resources_are_not_sent() {
    let (_, mut pair) = envoy(EnvoyMux::Delta);
    pair.connect();
    pair.drive();
    pair.expect([
        "-- stream 2",
        "> CDS irv[a]",
        "> EDS +[a] irv[a]",
        "> LDS irv[l]",
        "> RDS +[r] irv[r]",
    ]);
}

#[test]
fn c173_c178_initial_versions_are_no_subscription() {
    let source = TestSource::new();
    source.put([
        fixture::route("a", ["c"]).version("1"),
        fixture::route("b", ["c"]).version("1"),
    ]);
    let mut pair = Pair::new(PlainClient::delta(), &source);
    let versions = [("a", "1"), ("b", "1"), ("obsolete", "1")];
    pair.client.resume(&ROUTE, ["a"], versions);
    pair.drive();
    pair.expect(["> RDS +[a] irv[a@1 b@1 obsolete@1]"]);
    source.put([fixture::route("b", ["c"]).version("2")]);
    source.remove(&ROUTE, ["b"]);
    pair.drive();
    pair.expect_quiet();
    let kept = format!("{:?}", pair.session().unwrap());
    assert!(!kept.contains("obsolete"), "the name is stored: {kept}");
}

#[test]
fn too_many_initial_versions_end_the_stream() {
    let source = TestSource::new();
    let limits = Limits::default().with_names(2);
    let config = Setup::default_config().with_limits(limits);
    let setup = Setup::default().with_config(config);
    let mut pair = Pair::open(PlainClient::delta(), &source, setup);
    pair.client
        .resume(&CLUSTER, [], [("a", "1"), ("b", "1"), ("c", "1")]);
    pair.drive();
    assert_matches!(
        pair.error(),
        Some(ProtocolError::TooManyNames {
            field: "initial_resource_versions",
            max: 2,
            ..
        })
    );
}

#[test]
fn c268_a_client_that_requests_endpoints_first_is_sent_them_because_it_is_warming() {
    // Envoy requests clusters only when the warming ends.
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = envoy(kind);
        pair.set_window(1);
        source.put([fixture::cluster("a").revision(2)]);
        pair.set_reading(false);
        pair.drive();
        // The clusters arrive, but not the endpoints that follow them.
        pair.set_window(0);
        pair.set_reading(true);
        pair.drive();
        assert_eq!(pair.client.warming_clusters().len(), 1, "{kind:?}");
        pair.connect();
        pair.set_window(usize::MAX);
        pair.skip();
        pair.drive();
        let lines = pair.transcript().lines();
        let from = lines.iter().rposition(|l| l == "-- stream 2").unwrap();
        assert!(lines[from + 1].starts_with("> EDS"), "{kind:?}");
        assert!(lines[from + 2].starts_with("< EDS"), "{kind:?}");
        assert!(pair.client.warming_clusters().is_empty(), "{kind:?}");
        assert_eq!(pair.client.fetch_timeouts(), 0);
    }
}

#[test]
fn unchanged_endpoints_follow_a_cluster_that_changed_during_a_disconnect() {
    // The client names its versions of both types at once, but still warms the changed cluster.
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = envoy(kind);
        pair.disconnect();
        source.put([fixture::cluster("a").revision(2)]);
        pair.connect();
        pair.advance(Duration::from_secs(1));
        assert!(
            pair.client.warming_clusters().is_empty(),
            "{kind:?}\n{}",
            pair.transcript()
        );
    }
}

#[test]
fn unchanged_endpoints_follow_a_changed_cluster_if_requests_cross_the_response() {
    for kind in EnvoyMux::ALL {
        let source = TestSource::new();
        publish_all(&source);
        let setup = Setup::default().with_latency(Duration::from_millis(10));
        let mut pair = Pair::open(EnvoyClient::new(kind), &source, setup);
        pair.drive();
        pair.disconnect();
        source.put([fixture::cluster("a").revision(2)]);
        pair.connect();
        pair.advance(Duration::from_secs(1));
        assert!(
            pair.client.warming_clusters().is_empty(),
            "{kind:?}\n{}",
            pair.transcript()
        );
    }
}

#[test]
fn all_endpoints_follow_many_changed_clusters() {
    let names: Vec<_> = (0..200).map(|i| format!("c{i:03}")).collect();
    let source = TestSource::new();
    source.put(names.iter().map(fixture::cluster));
    source.put(names.iter().map(|n| fixture::endpoints(n, "1")));
    let mut pair = Pair::new(EnvoyClient::new(EnvoyMux::Delta), &source);
    pair.drive();
    pair.disconnect();
    source.put(names.iter().map(|n| fixture::cluster(n).revision(2)));
    pair.connect();
    pair.advance(Duration::from_secs(1));
    assert!(pair.client.warming_clusters().is_empty());
}

#[test]
fn the_valid_clusters_of_a_nacked_response_are_sent_again_after_a_reconnect() {
    let (source, mut pair) = envoy(EnvoyMux::Delta);
    source.put([
        fixture::static_cluster("good"),
        fixture::static_cluster("poor").bad(),
    ]);
    pair.drive();
    assert!(pair.client.clusters().contains_key("good"));
    pair.connect();
    pair.skip();
    pair.drive();
    let lines = pair.transcript().lines();
    let from = lines.iter().rposition(|l| l == "-- stream 2").unwrap();
    assert_eq!(lines[from + 1], "> CDS irv[a]");
    assert_eq!(lines[from + 2], "< CDS n1 [good poor]");
}

#[test]
fn a_client_may_reconnect_with_names_of_virtual_hosts_and_the_wildcard() {
    // C-224. An unknown host is sent without a body, and not reported removed in the same response (C-375).
    let source = TestSource::new();
    source.put([
        fixture::virtual_host("r/foo").version("2"),
        fixture::virtual_host("r/other").version("1"),
    ]);
    let mut pair = Pair::new(PlainClient::delta(), &source);
    let versions = [("r/foo", "1"), ("r/none", "x"), ("r/bar", "1")];
    pair.client
        .resume(&VIRTUAL_HOST, ["*", "r/foo", "r/none", "r/bar"], versions);
    pair.drive();
    pair.expect([
        "> VHDS +[* r/foo r/none r/bar] irv[r/foo@1 r/none@x r/bar@1]",
        "< VHDS n1 [r/foo@2] ?[r/bar r/none]",
        "> ACK VHDS n1",
    ]);
}

#[test]
fn a_reconnecting_grpc_client_is_sent_each_type_once() {
    let source = TestSource::new();
    publish_all(&source);
    let mut pair = Pair::new(GrpcClient::new(["l"]), &source);
    pair.drive();
    pair.connect();
    pair.skip();
    pair.drive();
    let lines = pair.transcript().lines();
    let from = lines.iter().rposition(|l| l == "-- stream 2").unwrap();
    let answers = lines[from..].iter().filter(|l| l.starts_with('<'));
    assert_eq!(answers.count(), 4);
    assert_eq!(pair.client.endpoints()["a"], "host=1");
}

#[test]
fn c126_the_response_to_a_reconnect_omits_a_subscribed_cluster_that_was_deleted() {
    // A response without the cluster is the only way to delete it, even if the response is empty.
    let source = TestSource::new();
    publish_all(&source);
    let mut pair = Pair::new(GrpcClient::new(["l"]), &source);
    pair.drive();
    pair.disconnect();
    source.remove(&CLUSTER, ["a"]);
    pair.connect();
    pair.drive();
    assert!(pair.client.clusters().is_empty());
    // A new client gets no response for missing resources.
    let mut fresh = Pair::new(GrpcClient::new(["l"]), &source);
    fresh.drive();
    assert_eq!(
        fresh.transcript().lines().last().unwrap(),
        "> CDS [a] v= n="
    );
}

#[test]
fn c121_c177_a_replica_with_the_same_content_sends_nothing() {
    let (_, mut pair) = envoy(EnvoyMux::Delta);
    let replica = TestSource::new();
    for generation in 0..3 {
        replica.put([fixture::static_cluster("old").revision(generation)]);
    }
    replica.remove(&CLUSTER, ["old"]);
    publish_all(&replica);
    pair.connect_to(&replica);
    pair.skip();
    pair.drive();
    let lines = pair.transcript().lines();
    let from = lines.iter().rposition(|l| l == "-- stream 2").unwrap();
    assert!(
        !lines[from..].iter().any(|l| l.starts_with('<')),
        "{}",
        pair.transcript()
    );
}

#[test]
fn c001_c091_c194_the_nonce_and_version_of_another_stream_are_ignored() {
    let source = TestSource::new();
    publish_all(&source);
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    let mut request = pair.client.sotw_request(&CLUSTER, [""; 0]);
    request.nonce = "17".into();
    request.version = "x".into();
    pair.client.send(request);
    pair.drive();
    pair.expect(["> CDS [] v=x n=n17", "< CDS v1 n1 [a]", "> ACK CDS n1"]);
    let mut events = pair.take_events();
    events.retain(|event| !matches!(event, Event::Settled { .. }));
    assert_eq!(
        events.len(),
        3,
        "the subscription, the step aside for an unknown version, and one ACK"
    );
}

#[test]
fn c154_subscribing_again_to_a_resumed_wildcard_re_sends_all_resources() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a")]);
    let version = fixture::static_cluster("a").build().version().clone();
    let mut pair = Pair::new(PlainClient::delta(), &source);
    pair.set_window(0);
    pair.client
        .resume(&CLUSTER, ["*"], [("a", version.as_str())]);
    pair.client.subscribe(&CLUSTER, ["*"]);
    pair.drive();
    pair.set_window(1);
    pair.drive();
    pair.expect([
        "> CDS +[*] irv[a]",
        "> CDS +[*]",
        "< CDS n1 [a]",
        "> ACK CDS n1",
    ]);
}

#[test]
fn c268_endpoints_are_re_sent_to_a_reconnecting_client_that_requested_listeners_first() {
    let source = TestSource::new();
    source.put([fixture::endpoints("a", "1").version("1")]);
    let mut pair = Pair::new(PlainClient::delta(), &source);
    pair.client.subscribe(&LISTENER, []);
    pair.client.resume(&ENDPOINT, ["a"], [("a", "1")]);
    pair.drive();
    pair.expect([
        "> LDS",
        "< LDS n1 []",
        "> EDS +[a] irv[a@1]",
        "< EDS n2 [a@1]",
        "> ACK LDS n1",
        "> ACK EDS n2",
    ]);
}

#[test]
fn c180_a_resumed_delta_wildcard_gets_one_empty_response_which_is_delayed_for_envoy() {
    for (agent, at_once) in [("", 1), ("envoy", 0)] {
        let source = TestSource::new();
        source.put([fixture::static_cluster("a").version("1")]);
        let setup = Setup::default().with_node(Node::new("n").with_user_agent(agent, "1"));
        let mut pair = Pair::open(PlainClient::delta(), &source, setup);
        pair.client.resume(&CLUSTER, [], [("a", "1")]);
        pair.drive();
        assert_eq!(pair.client.received().len(), at_once, "{agent}");
        pair.advance(Duration::from_mins(1));
        assert_eq!(pair.client.received().len(), 1, "{agent}");
        for response in pair.client.received() {
            assert!(response.resources.is_empty() && response.removed.is_empty());
        }
        let events = pair.take_events();
        assert!(
            events
                .iter()
                .any(|event| matches!(event, Event::Resumed { .. }))
        );
        assert!(
            events
                .iter()
                .any(|event| matches!(event, Event::Settled { .. })),
            "{events:?}"
        );
    }
}

#[test]
fn a_resumed_delta_client_is_settled_without_an_ack_of_the_empty_response() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a").version("1")]);
    let mut pair = Pair::new(PlainClient::delta(), &source);
    pair.set_reading(false);
    pair.client.resume(&CLUSTER, [], [("a", "1")]);
    pair.drive();
    let events = pair.take_events();
    assert_matches!(events.last(), Some(Event::Settled { .. }), "{events:?}");
}
