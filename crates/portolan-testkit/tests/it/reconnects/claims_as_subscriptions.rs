//! Clients that list their names only in `initial_resource_versions` after a reconnect, with and without the switch for them.

use std::time::Duration;

use bytes::Bytes;
use portolan_cache::internal::Step;
use portolan_cache::{
    OnDemandCache, OnDemandCacheReader, OnDemandCacheWriter, Resolution, Resolutions, SnapshotCache,
};
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_core::{Name, Node, NodeId, Snapshot, TypeUrl};
use portolan_engine::{ClientFeatures, Event, Limits, ProtocolError};
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{Client, EnvoyClient, EnvoyMux, Pair, PlainClient, Setup, TestSource};

const ADDRESS: TypeUrl = TypeUrl::from_static("type.googleapis.com/example.v1.Address");

fn switched_on() -> Setup {
    Setup::default()
        .with_features(|node| ClientFeatures::of(node).with_claims_as_subscriptions(true))
}

/// The names of which the log warns.
fn lost<C: Client>(pair: &mut Pair<C>) -> Vec<String> {
    let mut names = Vec::new();
    for event in pair.take_events() {
        if let Event::ClaimsWithoutSubscription { examples, .. } = event {
            names.extend(examples.iter().map(Name::to_string));
        }
    }
    names
}

/// The resources and removals that the client has received, in their order.
fn received(pair: &Pair<PlainClient>) -> Vec<String> {
    let mut names = Vec::new();
    for response in pair.client.received() {
        names.extend(response.resources.iter().map(|r| r.name().to_string()));
        names.extend(response.removed.iter().map(|name| format!("-{name}")));
    }
    names
}

/// A restarted control plane that looks up listeners and addresses.
struct Lookups {
    writer: OnDemandCacheWriter<String>,
    reader: OnDemandCacheReader<NodeId>,
    resolutions: Resolutions<String>,
}

impl Lookups {
    fn new() -> Self {
        let cache = OnDemandCache::new(SnapshotCache::new(NodeId::default()), [LISTENER, ADDRESS]);
        let (writer, reader, resolutions) = cache.with_base(Snapshot::empty()).split();
        Self {
            writer,
            reader,
            resolutions,
        }
    }

    /// Answers each waiting name with the resource that has it as its name or alias.
    fn resolve(&self, catalog: impl IntoIterator<Item = Fixture>) {
        let catalog: Vec<_> = catalog.into_iter().map(Fixture::build).collect();
        while let Some(step) = self.resolutions.next(Duration::ZERO) {
            let Step::Resolve(ticket, requested) = step else {
                continue;
            };
            let name = &requested.name;
            let resource = catalog
                .iter()
                .find(|r| r.name() == name || r.aliases().contains(name));
            let resolution = resource
                .cloned()
                .map_or_else(Resolution::absent, Resolution::found);
            self.resolutions.answer(ticket, resolution, Duration::ZERO);
        }
    }
}

#[test]
fn a_claimed_resource_is_updated_until_the_client_unsubscribes() {
    let source = TestSource::new();
    let route = |name, version| fixture::route(name, ["c"]).version(version);
    source.put([route("a", "1"), route("b", "2"), route("other", "1")]);
    let mut pair = Pair::open(PlainClient::delta(), &source, switched_on());
    pair.client
        .resume(&ROUTE, [], [("a", "1"), ("b", "1"), ("deleted", "1")]);
    pair.drive();
    assert_eq!(received(&pair), ["b", "-deleted"]);
    pair.client.unsubscribe(&ROUTE, ["b"]);
    pair.drive();
    source.put([route("a", "3"), route("b", "3"), route("other", "3")]);
    pair.drive();
    assert_eq!(received(&pair), ["b", "-deleted", "a"]);
    assert_eq!(lost(&mut pair), [""; 0]);
}

#[test]
fn a_claim_neither_starts_nor_ends_a_wildcard() {
    let source = TestSource::new();
    source.put([
        fixture::static_cluster("a").version("1"),
        fixture::static_cluster("b"),
    ]);
    source.put([fixture::route("r", ["a"])]);
    let mut pair = Pair::open(PlainClient::delta(), &source, switched_on());
    pair.client.resume(&CLUSTER, [], [("a", "1")]);
    pair.client.resume(&ROUTE, [], [("*", "1")]);
    pair.drive();
    assert_eq!(received(&pair), ["b"]);
}

#[test]
fn a_looked_up_listener_survives_a_restart_and_follows_its_source() {
    let lookups = Lookups::new();
    let listener = |version| fixture::tcp_listener("cart").version(version);
    let mut pair = Pair::open(PlainClient::delta(), &lookups.reader, switched_on());
    pair.client
        .resume(&LISTENER, [], [("cart", "1"), ("deleted", "1")]);
    pair.drive();
    assert_eq!(received(&pair), [""; 0]);
    lookups.resolve([listener("1")]);
    pair.advance(Duration::from_mins(1));
    assert_eq!(received(&pair), ["-deleted"]);
    lookups.writer.resolve_again();
    lookups.resolve([listener("2")]);
    pair.drive();
    assert_eq!(received(&pair), ["-deleted", "cart"]);
}

/// ztunnel subscribes to `*` and unsubscribes from it in one request. It claims the aliases that it has requested and the names
/// that it has received, all with an empty version.
#[test]
fn a_client_like_ztunnel_keeps_its_resources_and_aliases() {
    let lookups = Lookups::new();
    let workload = |revision| {
        Fixture::new(ADDRESS, "pod")
            .alias("net/10.0.0.1")
            .revision(revision)
    };
    let mut pair = Pair::open(PlainClient::delta(), &lookups.reader, switched_on());
    let mut request = PlainClient::delta_request(&ADDRESS, ["*"], ["*"]);
    request.initial_versions = ["net/10.0.0.1", "pod"]
        .map(|name| (name.into(), Bytes::new()))
        .into();
    pair.client.send(request);
    pair.drive();
    lookups.resolve([workload(1), Fixture::new(ADDRESS, "other")]);
    pair.drive();
    assert_eq!(received(&pair), ["pod"]);
    lookups.writer.resolve_again();
    lookups.resolve([workload(2)]);
    pair.drive();
    assert_eq!(received(&pair), ["pod", "pod"]);
    lookups.writer.resolve_again();
    lookups.resolve([]);
    pair.drive();
    assert_eq!(received(&pair), ["pod", "pod", "-pod"]);
}

#[test]
fn claims_count_against_the_names_of_all_types() {
    let limits = Limits::default().with_names(3);
    for (setup, exceeds) in [(switched_on(), true), (Setup::default(), false)] {
        let config = Setup::default_config().with_limits(limits.clone());
        let mut pair = Pair::open(
            PlainClient::delta(),
            &TestSource::new(),
            setup.with_config(config),
        );
        pair.client
            .resume(&ENDPOINT, ["a"], [("a", "1"), ("b", "1"), ("c", "1")]);
        pair.drive();
        assert_eq!(pair.error(), None);
        pair.client.resume(&ROUTE, [], [("r", "1")]);
        pair.drive();
        assert_eq!(
            matches!(pair.error(), Some(ProtocolError::TooManyNames { .. })),
            exceeds
        );
    }
}

#[test]
fn without_the_switch_lost_resources_and_updates_are_reported() {
    let source = TestSource::new();
    source.put([
        fixture::static_cluster("covered"),
        fixture::static_cluster("on-demand").on_demand(true),
        fixture::route("subscribed", ["covered"]),
        fixture::route("stale", ["covered"]),
    ]);
    let mut pair = Pair::new(PlainClient::delta(), &source);
    pair.client.resume(
        &CLUSTER,
        [],
        [("covered", "1"), ("deleted", "1"), ("on-demand", "1")],
    );
    pair.client.resume(
        &ROUTE,
        ["subscribed"],
        [("stale", "1"), ("subscribed", "1")],
    );
    pair.drive();
    assert_eq!(lost(&mut pair), ["on-demand", "stale"]);

    let lookups = Lookups::new();
    let mut pair = Pair::new(PlainClient::delta(), &lookups.reader);
    pair.client.resume(&LISTENER, [], [("cart", "1")]);
    pair.drive();
    assert_eq!(lost(&mut pair), ["cart"]);
}

#[test]
fn the_claims_of_envoy_are_not_reported() {
    let lookups = Lookups::new();
    let envoy = Node::new("proxy").with_user_agent("envoy", "1.40.0");
    let setup = Setup::default().with_node(envoy);
    let mut pair = Pair::open(PlainClient::delta(), &lookups.reader, setup);
    pair.client.resume(&LISTENER, [], [("deleted", "1")]);
    pair.advance(Duration::from_mins(1));
    assert_eq!(received(&pair), ["-deleted"]);
    assert_eq!(lost(&mut pair), [""; 0]);
}

#[test]
fn the_switch_does_not_change_the_responses_to_envoy() {
    let publish = |source: &TestSource, cluster: &str| {
        let mut snapshot = Snapshot::builder();
        for fixture in [
            fixture::cluster(cluster),
            fixture::endpoints(cluster, "1"),
            fixture::listener("l", "r"),
            fixture::route("r", [cluster]),
        ] {
            snapshot.insert(fixture.into()).unwrap();
        }
        source.publish(snapshot.build());
    };
    let transcript = |setup: Setup| {
        let source = TestSource::new();
        publish(&source, "a");
        let mut pair = Pair::open(EnvoyClient::new(EnvoyMux::Delta), &source, setup);
        pair.drive();
        pair.disconnect();
        publish(&source, "b");
        pair.connect();
        pair.advance(Duration::from_hours(1));
        pair.connect();
        pair.drive();
        publish(&source, "c");
        pair.advance(Duration::from_hours(1));
        pair.transcript().lines().to_vec()
    };
    let with_switch = transcript(switched_on());
    assert!(
        with_switch.iter().any(|line| line.contains("-[b]")),
        "{with_switch:#?}"
    );
    assert_eq!(with_switch, transcript(Setup::default()));
}

/// The transport has taken the response for clusters, and is busy when the request for the listener arrives.
#[test]
fn a_name_that_is_requested_during_a_turn_is_not_missing_before_its_lookup() {
    let lookups = Lookups::new();
    let mut pair = Pair::open(
        PlainClient::delta(),
        &lookups.reader,
        Setup::default().with_window(1),
    );
    pair.set_reading(false);
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&LISTENER, ["cart"]);
    pair.drive();
    pair.set_reading(true);
    pair.drive();
    lookups.resolve([fixture::tcp_listener("cart")]);
    pair.drive();
    assert_eq!(received(&pair), ["cart"]);
}
