//! Faults with several types on one stream: completeness, order, warming.

use std::time::Duration;

use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, LISTENER, ROUTE, RUNTIME, SCOPED_ROUTE, SECRET,
    VIRTUAL_HOST,
};
use portolan_core::{ResourceError, TypeUrl};
use portolan_engine::Variant;
use portolan_testkit::{Client, EnvoyClient, EnvoyMux, GrpcClient, Pair, PlainClient, fixture};

use crate::faults::bed::{Bed, both, snapshot};

/// Fault: if the snapshot had a resource that the client did not subscribe to, the server sent nothing of its type.
#[test]
fn b21_subscribed_resources_are_sent_whatever_else_the_snapshot_has() {
    for client in both() {
        let bed = Bed::with(["a", "b"].map(|name| fixture::endpoints(name, "1")));
        bed.put(["s1", "s2"].map(fixture::secret));
        let mut pair = bed.pair(client);
        pair.client.subscribe(&ENDPOINT, ["a"]);
        pair.client.subscribe(&SECRET, ["s1"]);
        pair.drive();
        assert_eq!(pair.client.resource_names(&ENDPOINT), ["a".into()]);
        assert_eq!(pair.client.resource_names(&SECRET), ["s1".into()]);
        pair.client.subscribe(&SECRET, ["s1", "old"]);
        pair.client.subscribe(&ENDPOINT, ["a", "b"]);
        pair.drive();
        assert_eq!(pair.client.resource_names(&SECRET), ["s1".into()]);
        assert_eq!(pair.client.resources(&ENDPOINT).len(), 2);
        pair.client.subscribe(&SECRET, ["s1", "old", "s2"]);
        pair.drive();
        assert_eq!(pair.client.resources(&SECRET).len(), 2);
    }
}

/// Fault: a cluster that no route used yet silenced the type for clients that subscribe by name.
#[test]
fn b22_unsubscribed_clusters_delay_no_response() {
    let bed = Bed::with(["blue", "green"].map(fixture::cluster));
    bed.put(["blue", "green"].map(|name| fixture::endpoints(name, "1")));
    bed.put([fixture::listener("svc", "r"), fixture::route("r", ["blue"])]);
    let mut pair = bed.pair(GrpcClient::new(["svc"]));
    pair.drive();
    assert_eq!(pair.client.endpoints()["blue"], "host=1");
    assert_eq!(pair.client.clusters().len(), 1);
    bed.put([fixture::route("r", ["blue", "green"])]);
    pair.drive();
    assert_eq!(pair.client.endpoints().len(), 2);
}

/// Fault: a subscription was lost if the next publication could not answer it.
#[test]
fn b23_a_subscription_survives_publications_that_do_not_answer_it() {
    for client in both() {
        let bed = Bed::with([fixture::endpoints("y", "0")]);
        let mut pair = bed.pair(client);
        pair.client.subscribe(&ENDPOINT, ["x", "y"]);
        pair.client.set_acks(false);
        pair.drive();
        for revision in 1..6 {
            bed.put([fixture::static_cluster("c").revision(revision)]);
            bed.put([fixture::endpoints("z", revision)]);
            pair.drive();
        }
        assert_eq!(pair.client.received().len(), 1);
        assert_eq!(bed.writer.streams(&bed.group), 1);
        pair.client.set_acks(true);
        pair.client.ack(&ENDPOINT);
        bed.put([fixture::endpoints("x", "1")]);
        pair.drive();
        assert_eq!(pair.client.resources(&ENDPOINT).len(), 2);
    }
}

/// Fault: a proxy that reconnected to a control plane without one of its clusters waited for the cluster's endpoints,
/// and received nothing else.
///
/// The server does not invent load assignments. SotW has no response for missing names (C-275), so the proxy's fetch
/// timeout ends the wait.
#[test]
fn b24_missing_endpoints_of_a_removed_cluster_delay_nothing_else() {
    for kind in EnvoyMux::ALL {
        let bed = Bed::with(["removed", "a"].map(fixture::cluster));
        bed.put([fixture::endpoints("a", "1")]);
        let mut pair = bed.pair(EnvoyClient::new(kind));
        pair.drive();
        assert_eq!(
            pair.client.warming_clusters(),
            ["removed".into()],
            "{kind:?}"
        );
        let other = Bed::with([fixture::cluster("a"), fixture::endpoints("a", "2")]);
        pair.connect_to(&other.reader);
        pair.drive();
        assert_eq!(pair.client.endpoints("a"), Some("host=2"), "{kind:?}");
        pair.advance(Duration::from_secs(25));
        let clusters: Vec<_> = pair.client.clusters().into_keys().collect();
        assert_eq!(clusters, ["a".into()], "{kind:?}\n{}", pair.transcript());
        other.put([
            fixture::cluster("removed"),
            fixture::endpoints("removed", "3"),
        ]);
        pair.drive();
        assert_eq!(pair.client.endpoints("removed"), Some("host=3"), "{kind:?}");
    }
}

/// The documented order of types.
const ORDER: [TypeUrl; 9] = [
    RUNTIME,
    SECRET,
    CLUSTER,
    ENDPOINT,
    EXTENSION_CONFIG,
    LISTENER,
    SCOPED_ROUTE,
    ROUTE,
    VIRTUAL_HOST,
];

fn everything(revision: u32) -> impl IntoIterator<Item = fixture::Fixture> {
    [
        fixture::cluster("a"),
        fixture::endpoints("a", "1"),
        fixture::listener("l", "r"),
        fixture::route("r", ["a"]),
        fixture::scoped_route("s", "r"),
        fixture::virtual_host("v"),
        fixture::secret("x"),
        fixture::runtime("t"),
        fixture::extension_config("e"),
    ]
    .map(|fixture| fixture.revision(revision))
}

/// Publishes a change of all types 500 times to a client that reads a few responses at a time and sends requests
/// meanwhile. Checks that the types of each publication arrive in order.
fn check_order(client: PlainClient) {
    let bed = Bed::with(everything(0));
    for name in 0..500 {
        bed.put([fixture::secret(format!("busy{name}"))]);
    }
    let mut pair = bed.pair(client);
    let named = [
        (ENDPOINT, "a"),
        (ROUTE, "r"),
        (EXTENSION_CONFIG, "e"),
        (RUNTIME, "t"),
    ];
    for (url, name) in named {
        pair.client.subscribe(&url, [name]);
    }
    for url in [LISTENER, CLUSTER, SCOPED_ROUTE] {
        pair.client.subscribe(&url, []);
    }
    let virtual_hosts = pair.client.variant() == Variant::Delta;
    if virtual_hosts {
        pair.client.subscribe(&VIRTUAL_HOST, ["v"]);
    }
    pair.drive();
    let mut seen = pair.client.received().len();
    for round in 1..=500 {
        pair.set_window(round % 3 + 1);
        // A request for another type crosses the publication.
        let busy = format!("busy{round}");
        pair.client.subscribe(&SECRET, ["x", busy.as_str()]);
        bed.put(everything(u32::try_from(round).expect("it is small")));
        pair.drive();
        let new = &pair.client.received()[seen..];
        seen += new.len();
        let changes = new.iter().filter(|r| r.type_url != SECRET);
        let order: Vec<_> = changes.map(|r| r.type_url.clone()).collect();
        let mut expected = ORDER.to_vec();
        expected.retain(|url| *url != SECRET && (*url != VIRTUAL_HOST || virtual_hosts));
        assert_eq!(order, expected, "round {round}");
    }
}

/// Fault: the types of a publication were sent in random order, and proxies routed requests to clusters that they did
/// not have yet.
#[test]
fn b25_types_are_sent_in_dependency_order() {
    check_order(PlainClient::sotw());
}

/// Fault: the order of types was kept in SotW, but not in delta.
#[test]
fn b26_types_are_sent_in_dependency_order_in_delta() {
    check_order(PlainClient::delta());
}

/// Fault: a route configuration was sent before the first listener that referred to it. The listener waited for it,
/// while the server considered it delivered.
///
/// Clients keep a subscribed route configuration for a later listener, so the server does not re-send it.
#[test]
fn b27_a_listener_uses_a_route_configuration_that_was_sent_before_it() {
    let bed = Bed::with([fixture::listener("l", "r"), fixture::route("r", ["a"])]);
    let changed = [fixture::listener("l", "r"), fixture::route("r", ["b"])];
    let mut pair = bed.pair(PlainClient::sotw().without_acks());
    pair.client.subscribe(&LISTENER, []);
    pair.drive();
    bed.put(changed.map(|fixture| fixture.revision(2)));
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.drive();
    pair.client.ack(&LISTENER);
    pair.client.ack(&ROUTE);
    pair.drive();
    pair.expect([
        "> LDS [] v= n=",
        "< LDS v1 n1 [l]",
        "< LDS v2 n2 [l@2]",
        "> RDS [r] v= n=",
        "< RDS v1 n3 [r]",
        "> ACK LDS n2",
        "> ACK RDS n3",
    ]);
    for kind in EnvoyMux::ALL {
        let bed = Bed::with([fixture::listener("l", "r"), fixture::route("r", ["a"])]);
        bed.put([fixture::static_cluster("a")]);
        let mut pair = bed.pair(EnvoyClient::new(kind));
        pair.set_reading(false);
        pair.drive();
        // The listener is in flight when it and its route configuration change.
        bed.put([fixture::listener("l", "r"), fixture::route("r", ["a"])].map(|f| f.revision(2)));
        pair.drive();
        pair.set_reading(true);
        pair.drive();
        assert_eq!(pair.client.listeners()["l"], "rds=r rev=2", "{kind:?}");
        assert_eq!(pair.client.routes()["r"], "to=a rev=2", "{kind:?}");
        pair.advance(Duration::from_mins(1));
        assert_eq!(pair.client.fetch_timeouts(), 0, "{kind:?}");
    }
}

/// Fault: a changed cluster warmed forever. Its endpoints had not changed, so they were not re-sent.
#[test]
fn b28_only_the_endpoints_of_the_changed_cluster_are_re_sent() {
    for client in both() {
        let bed = Bed::with(["c1", "c2"].map(fixture::cluster));
        bed.put(["c1", "c2"].map(|name| fixture::endpoints(name, "1")));
        bed.put([fixture::tcp_listener("l")]);
        let variant = client.variant();
        let mut pair = bed.pair(client);
        for url in [CLUSTER, LISTENER] {
            pair.client.subscribe(&url, []);
        }
        pair.client.subscribe(&ENDPOINT, ["c1", "c2"]);
        pair.drive();
        pair.skip();
        bed.put([fixture::cluster("c1").revision(2)]);
        pair.drive();
        let clusters = match variant {
            Variant::Sotw => "< CDS v2 n4 [c1@2 c2]",
            _ => "< CDS n4 [c1@2]",
        };
        let endpoints = match variant {
            Variant::Sotw => "< EDS v1 n5 [c1]",
            _ => "< EDS n5 [c1]",
        };
        pair.expect([clusters, endpoints, "> ACK CDS n4", "> ACK EDS n5"]);
        bed.put([fixture::tcp_listener("l").revision(2)]);
        pair.drive();
        let last = pair.client.received().last().expect("it was served");
        assert_eq!(
            (pair.client.received().len(), &last.type_url),
            (6, &LISTENER)
        );
    }
}

/// Fault: a client that connected before the first publication received empty responses, and deleted its resources.
#[test]
fn b31_c129_c161_c282_requests_before_the_first_publication_get_no_response() {
    for client in both() {
        let bed = Bed::new();
        let mut pair = bed.pair(client);
        pair.client.subscribe(&CLUSTER, []);
        pair.client.subscribe(&LISTENER, []);
        pair.client.subscribe(&ROUTE, ["r"]);
        pair.advance(Duration::from_mins(1));
        assert!(pair.client.received().is_empty());
        let route = fixture::route("r", ["c"]);
        bed.set(snapshot([fixture::static_cluster("c"), route]));
        pair.drive();
        let responses = pair.client.received().iter();
        let responses: Vec<_> = responses
            .map(|r| (&r.type_url, r.resources.len()))
            .collect();
        assert_eq!(responses, [(&CLUSTER, 1), (&LISTENER, 0), (&ROUTE, 1)]);
    }
}

/// Fault: a type that was published without resources was not answered, and starting proxies waited for it.
#[test]
fn b32_c128_c160_a_type_without_resources_is_answered_once() {
    for url in [CLUSTER, LISTENER] {
        for client in both() {
            let bed = Bed::with([]);
            let mut pair = bed.pair(client);
            pair.client.subscribe(&url, []);
            pair.drive();
            pair.client.ack(&url);
            bed.put([fixture::endpoints("e", "1")]);
            pair.advance(Duration::from_mins(1));
            let responses = pair.client.received();
            assert_eq!(responses.len(), 1, "{url}");
            assert!(responses[0].resources.is_empty() && responses[0].removed.is_empty());
        }
    }
}

/// Fault: the cache confused a type without resources with a type that the snapshot does not cover, and deleted nothing
/// or everything.
#[test]
fn b33_an_emptied_type_is_deleted_and_an_uncovered_one_is_not() {
    for client in both() {
        let bed = Bed::with([fixture::static_cluster("a"), fixture::tcp_listener("l")]);
        let mut pair = bed.pair(client);
        for url in [CLUSTER, LISTENER] {
            pair.client.subscribe(&url, []);
        }
        pair.drive();
        let emptied = bed.writer.update(&bed.group, |snapshot| {
            snapshot.remove(&CLUSTER, "a");
            Ok::<_, ResourceError>(())
        });
        assert!(emptied.is_ok_and(|published| published.is_some()));
        pair.drive();
        assert_emptied(&pair, &CLUSTER, 3);
        assert_eq!(pair.client.resources(&LISTENER).len(), 1);
        // This snapshot covers only clusters.
        let mut clusters = snapshot([fixture::static_cluster("b")]).edit();
        clusters.cover_only([CLUSTER]);
        bed.set(clusters.build());
        pair.drive();
        assert_eq!(pair.client.resources(&CLUSTER).len(), 1);
        assert_eq!(pair.client.resources(&LISTENER).len(), 1);
        // This one covers all types, and has no listeners.
        bed.set(snapshot([fixture::static_cluster("b")]));
        pair.drive();
        assert_emptied(&pair, &LISTENER, 5);
    }
}

/// Asserts that the last response deleted all resources of a type.
#[track_caller]
fn assert_emptied(pair: &Pair<PlainClient>, url: &TypeUrl, responses: usize) {
    let received = pair.client.received();
    assert_eq!(received.len(), responses, "{}", pair.transcript());
    assert_eq!(received[responses - 1].type_url, *url);
    assert!(received[responses - 1].resources.is_empty());
    assert!(pair.client.resources(url).is_empty());
}
