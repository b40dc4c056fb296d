//! Clients that reconnect with resources of some types.

use std::collections::BTreeMap;
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_core::{Resource, TypeUrl};
use portolan_engine::Variant;
use portolan_engine::internal::Scope;
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{Client, EnvoyMux, Pair, PlainClient, Setup, TestSource};

use crate::transitions::harness::*;

/// A client that was disconnected, and the resources that it had.
struct Reconnected {
    source: TestSource,
    pair: Pair<PlainClient>,
    had: BTreeMap<TypeUrl, (String, Vec<Resource>)>,
}

impl Reconnected {
    /// A disconnected client that had these resources, by wildcard where possible.
    fn from(client: PlainClient, first: Vec<Fixture>, routes: &[&str]) -> Self {
        let types = [&CLUSTER, &ENDPOINT, &LISTENER, &ROUTE];
        Self::on(setup(), &types, client, first, routes)
    }

    /// The same for these types, on another kind of stream.
    fn on(
        setup: Setup,
        types: &[&TypeUrl],
        client: PlainClient,
        first: Vec<Fixture>,
        routes: &[&str],
    ) -> Self {
        let source = TestSource::new();
        publish(&source, first);
        let mut pair = Pair::open(client, &source, setup);
        let names = |url: &TypeUrl| match url {
            url if *url == ENDPOINT => vec!["a"],
            url if *url == ROUTE => routes.to_vec(),
            _ => Vec::new(),
        };
        for url in types {
            pair.client.subscribe(url, names(url));
        }
        pair.drive();
        let had = types.iter().map(|&url| {
            let version = pair.client.sotw_request(url, names(url)).version;
            let resources = pair.client.resources(url).into_values().collect();
            (url.clone(), (version, resources))
        });
        let had = had.collect();
        pair.disconnect();
        Self { source, pair, had }
    }

    /// Publishes these resources and reconnects the client, which has requested nothing yet.
    fn reconnect(mut self, next: impl IntoIterator<Item = Fixture>) -> Self {
        publish(&self.source, next);
        self.pair.connect();
        self
    }

    fn subscribe(&mut self, url: &TypeUrl, names: &[&str]) {
        let (version, resources) = self.had[url].clone();
        match self.pair.client.variant() {
            Variant::Sotw => self.subscribe_with_version(url, names, &version),
            _ => {
                let resources = resources
                    .iter()
                    .map(|r| (r.name().as_str(), r.version().as_str()));
                let names = names.iter().copied();
                self.pair.client.resume(url, names, resources);
                self.pair.drive();
            }
        }
    }

    /// Sends a SotW request with this version.
    fn subscribe_with_version(&mut self, url: &TypeUrl, names: &[&str], version: &str) {
        let names = names.iter().copied();
        let mut request = self.pair.client.sotw_request(url, names);
        request.nonce.clear();
        version.clone_into(&mut request.version);
        self.pair.client.send(request);
        self.pair.drive();
    }

    fn body(&self, url: &TypeUrl, name: &str) -> String {
        let body = self.pair.client.resources(url)[name].body().to_vec();
        String::from_utf8(body).expect("bodies of fixtures are texts")
    }

    fn clusters(&self) -> Vec<String> {
        let names = self.pair.client.resource_names(&CLUSTER).into_iter();
        names.map(|name| name.to_string()).collect()
    }
}

/// A client whose route moved from `a` to `b` while it was disconnected.
fn after_a_moved_route(client: PlainClient) -> Reconnected {
    Reconnected::from(client, routed_to("a"), &["r"]).reconnect(routed_to("b"))
}

/// Within the first second, the client may still request other resources that it has.
#[test]
fn the_grace_period_of_a_removal_starts_one_second_after_a_reconnect() {
    for client in both() {
        let mut client = after_a_moved_route(client);
        client.subscribe(&CLUSTER, &[]);
        client.subscribe(&ENDPOINT, &["a", "b"]);
        client.subscribe(&ROUTE, &["r"]);
        let almost = times().grace_period() + Duration::from_millis(999);
        client.pair.advance(almost);
        assert_eq!(
            client.clusters(),
            ["a", "b"],
            "{}",
            client.pair.transcript()
        );
        client.pair.advance(Duration::from_millis(1));
        assert_eq!(client.clusters(), ["b"], "{}", client.pair.transcript());
    }
}

/// The client requests its route late, and has not yet ACKed the response that moves it.
#[test]
fn a_route_that_a_reconnected_client_requests_late_keeps_its_cluster_until_the_ack() {
    for client in both() {
        let mut client = after_a_moved_route(client);
        client.subscribe(&CLUSTER, &[]);
        client.subscribe(&ENDPOINT, &["a", "b"]);
        client.pair.advance(secs(3));
        client.pair.client.set_acks(false);
        client.subscribe(&ROUTE, &["r"]);
        client.pair.advance(times().grace_period());
        assert_eq!(
            client.clusters(),
            ["a", "b"],
            "{}",
            client.pair.transcript()
        );
        client.pair.client.set_acks(true);
        client.pair.client.ack(&ROUTE);
        client.pair.advance(times().grace_period());
        assert_eq!(client.clusters(), ["b"], "{}", client.pair.transcript());
    }
}

/// Other types are on other streams.
#[test]
fn removed_endpoints_are_removed_at_once_on_a_stream_of_their_type() {
    let endpoints = Setup::default_config().types().get(&ENDPOINT);
    let setup = setup().with_scope(Scope::Single(endpoints));
    let client = PlainClient::delta();
    let client = Reconnected::on(setup, &[&ENDPOINT], client, routed_to("a"), &[]);
    let mut client = client.reconnect([fixture::cluster("a")]);
    client.subscribe(&ENDPOINT, &["a"]);
    assert!(client.pair.client.resources(&ENDPOINT).is_empty());
}

/// A request for route configurations by name does not show that clusters are warming.
#[test]
fn a_reconnected_client_that_requests_routes_first_gets_them_at_once() {
    for client in both() {
        let mut client = after_a_moved_route(client);
        client.subscribe(&ROUTE, &["r"]);
        assert_eq!(client.body(&ROUTE, "r"), "to=b");
    }
}

/// In SotW, a version covers all resources of a wildcard subscription.
#[test]
fn a_listener_of_a_reconnected_wildcard_client_keeps_its_old_cluster_while_it_drains() {
    for client in both() {
        let mut client =
            Reconnected::from(client, inline(&["a"], "a"), &[]).reconnect(inline(&["b"], "b"));
        client.subscribe(&CLUSTER, &[]);
        client.subscribe(&ENDPOINT, &["a", "b"]);
        client.subscribe(&LISTENER, &[]);
        assert_eq!(client.body(&LISTENER, "l"), "to=b");
        client
            .pair
            .advance(DRAIN + times().grace_period() - secs(1));
        assert_eq!(
            client.clusters(),
            ["a", "b"],
            "{}",
            client.pair.transcript()
        );
        client.pair.advance(secs(1));
        assert_eq!(client.clusters(), ["b"], "{}", client.pair.transcript());
    }
}

/// The server does not know the clusters in these listeners, which may be draining.
#[test]
fn an_unknown_version_of_listeners_delays_removals_by_the_drain_time() {
    let client = Reconnected::from(PlainClient::sotw(), inline(&["a"], "a"), &[]);
    let mut client = client.reconnect(inline(&["b"], "b"));
    client.subscribe(&CLUSTER, &[]);
    client.subscribe(&ENDPOINT, &["a", "b"]);
    client.subscribe_with_version(&LISTENER, &[], "unknown");
    client
        .pair
        .advance(DRAIN + times().grace_period() - secs(1));
    assert_eq!(
        client.clusters(),
        ["a", "b"],
        "{}",
        client.pair.transcript()
    );
    client.pair.advance(DRAIN);
    assert_eq!(client.clusters(), ["b"], "{}", client.pair.transcript());
}

/// Endpoints refer to no clusters.
#[test]
fn an_unknown_version_of_endpoints_delays_no_removal() {
    let mut client = after_a_moved_route(PlainClient::sotw());
    client.subscribe(&CLUSTER, &[]);
    client.subscribe_with_version(&ENDPOINT, &["a", "b"], "unknown");
    client.subscribe(&ROUTE, &["r"]);
    client.pair.advance(secs(1) + times().grace_period());
    assert_eq!(client.clusters(), ["b"], "{}", client.pair.transcript());
}

/// The client may use a removed route configuration while it subscribes to it, and the server does not know its
/// clusters.
#[test]
fn an_unknown_version_of_routes_delays_removals_until_removed_routes_are_unsubscribed() {
    let mut first = routed_to("a");
    first.extend([fixture::listener("m", "s"), fixture::route("s", ["a"])]);
    let client = Reconnected::from(PlainClient::sotw(), first, &["r", "s"]);
    let mut client = client.reconnect(routed_to("b"));
    client.subscribe(&CLUSTER, &[]);
    client.subscribe(&ENDPOINT, &["a", "b"]);
    client.subscribe_with_version(&ROUTE, &["r", "s"], "unknown");
    client.pair.advance(DRAIN);
    assert_eq!(
        client.clusters(),
        ["a", "b"],
        "{}",
        client.pair.transcript()
    );
    client.pair.client.subscribe(&ROUTE, ["r"]);
    client.pair.advance(times().grace_period());
    assert_eq!(client.clusters(), ["b"], "{}", client.pair.transcript());
}

#[test]
fn subscribed_endpoints_identify_the_clusters_of_a_client_with_an_unknown_version() {
    let client = Reconnected::from(PlainClient::sotw(), routed_to("a"), &["r"]);
    let mut client = client.reconnect([fixture::cluster("b"), fixture::route("s", ["b"])]);
    client.subscribe_with_version(&CLUSTER, &[], "unknown");
    client.subscribe(&ENDPOINT, &["a"]);
    client.subscribe(&ROUTE, &["r"]);
    assert_eq!(client.clusters(), ["a"]);
    client.pair.advance(secs(1));
    assert_eq!(client.clusters(), ["a", "b"]);
}

/// The listener and the routes are unchanged, so they need no response.
#[test]
fn named_clusters_of_a_reconnected_client_wait_until_it_has_requested_all_references() {
    let first = routed_to("a").into_iter().chain([fixture::cluster("old")]);
    for (names, waits) in [(&["a", "old"][..], false), (&["old"], true)] {
        let client = Reconnected::from(PlainClient::delta(), first.clone().collect(), &["r"]);
        let mut client = client.reconnect(routed_to("a"));
        let has_old = |client: &Reconnected| client.clusters().contains(&"old".to_owned());
        client.subscribe(&CLUSTER, names);
        client.subscribe(&LISTENER, &["l"]);
        assert!(has_old(&client));
        client.subscribe(&ROUTE, &["r"]);
        assert_eq!(has_old(&client), waits);
    }
}

#[test]
fn a_restart_without_a_change_reports_no_early_update() {
    let without_assignment = [
        fixture::cluster("a"),
        fixture::listener("l", "r"),
        fixture::route("r", ["a"]),
    ];
    // Envoy is not sent the unused routes, so its SotW version stays that of an older set.
    let last = [&without_assignment[..], &[fixture::route("unused", ["a"])]].concat();
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        publish(&source, last.clone());
        pair.advance(secs(100));
        let restarted = TestSource::new();
        publish(&restarted, last.clone());
        pair.connect_to(&restarted);
        pair.advance(secs(30));
        assert_eq!(
            steps_aside(&pair.take_events()),
            [],
            "{}",
            pair.transcript()
        );
    }
}
