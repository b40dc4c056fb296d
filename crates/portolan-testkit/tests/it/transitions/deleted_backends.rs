//! The cluster of a deleted route or TCP proxy is removed after the grace period, although the old connections still drain.

use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE};
use portolan_core::{Resource, ResourceBuilder, Snapshot};
use portolan_engine::SessionConfig;
use portolan_testkit::{Pair, PlainClient, Setup, TestSource};

use crate::protobuf::{extension, field, integer};
use crate::transitions::harness::{both, secs};

const GRACE_PERIOD: u64 = 5;
const DRAIN_TIME: u64 = 600;

/// A route configuration with one host for all domains, from pairs of a prefix and a cluster.
fn route_configuration(name: &str, routes: &[(&str, &str)]) -> Vec<u8> {
    let mut host = [field(1, name), field(2, "*")].concat();
    for (prefix, cluster) in routes {
        let route = [field(1, field(1, prefix)), field(2, field(1, cluster))];
        host.extend(field(3, route.concat()));
    }
    [field(1, name), field(2, host)].concat()
}

fn routes(name: &str, routes: &[(&str, &str)]) -> ResourceBuilder {
    Resource::builder(ROUTE, name, route_configuration(name, routes))
}

fn manager(fields: &[Vec<u8>]) -> Vec<u8> {
    let name = "filters.network.http_connection_manager.v3.HttpConnectionManager";
    extension(name, fields.concat())
}

fn inline(routes: &[(&str, &str)]) -> Vec<u8> {
    field(4, route_configuration("inline", routes))
}

fn rds(name: &str) -> Vec<u8> {
    manager(&[field(3, [field(1, field(3, "")), field(2, name)].concat())])
}

fn tcp_proxy(cluster: &str) -> Vec<u8> {
    extension("filters.network.tcp_proxy.v3.TcpProxy", field(2, cluster))
}

/// An HTTP filter that admits all requests if it cannot reach the cluster.
fn authorizer(cluster: &str) -> Vec<u8> {
    let config = [field(1, field(1, field(1, cluster))), integer(2, 1)].concat();
    let filter = extension("filters.http.ext_authz.v3.ExtAuthz", config);
    field(5, field(4, filter))
}

/// A listener from pairs of a server name and a network filter.
fn listener(chains: &[(&str, Vec<u8>)]) -> ResourceBuilder {
    let mut body = field(1, "l");
    for (server_name, filter) in chains {
        let matcher = field(1, field(11, server_name));
        body.extend(field(3, [matcher, field(3, field(4, filter))].concat()));
    }
    Resource::builder(LISTENER, "l", body)
}

fn http(fields: &[Vec<u8>]) -> Vec<ResourceBuilder> {
    vec![listener(&[("a", manager(fields))])]
}

/// Publishes the resources with the clusters `web` and `new`, and with `old` if `has_old` is set.
fn publish(source: &TestSource, resources: &[ResourceBuilder], has_old: bool) {
    let mut builder = Snapshot::builder();
    let names = ["web", "new"].into_iter().chain(has_old.then_some("old"));
    let clusters = names.map(|name| Resource::builder(CLUSTER, name, field(1, name)));
    for resource in clusters.chain(resources.iter().cloned()) {
        builder.insert(resource).expect("names differ");
    }
    source.publish(builder.build());
}

fn connect(client: PlainClient, source: &TestSource) -> Pair<PlainClient> {
    let setup = Setup::default().with_config(SessionConfig::default());
    let mut pair = Pair::open(client, source, setup);
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&LISTENER, []);
    pair.client.subscribe(&ROUTE, ["r1", "r2", "r3"]);
    pair.drive();
    pair
}

fn has_old(pair: &Pair<PlainClient>) -> bool {
    pair.client.resources(&CLUSTER).contains_key("old")
}

/// Asserts that the cluster `old`, which the last publication deletes, stays for about this many seconds.
#[track_caller]
fn expect_stay(publications: &[Vec<ResourceBuilder>], seconds: u64) {
    let (last, earlier) = publications.split_last().expect("a publication");
    for client in both() {
        let source = TestSource::new();
        publish(&source, &earlier[0], true);
        let mut pair = connect(client, &source);
        for resources in &earlier[1..] {
            publish(&source, resources, true);
            pair.advance(secs(10));
        }
        publish(&source, last, false);
        pair.advance(secs(seconds - 1));
        assert!(has_old(&pair), "{}", pair.transcript());
        pair.advance(secs(if seconds == GRACE_PERIOD { 1 } else { 40 }));
        assert!(!has_old(&pair), "{}", pair.transcript());
    }
}

#[test]
fn the_cluster_of_a_deleted_inline_route_stays_for_the_grace_period() {
    let before = http(&[inline(&[("/old", "old"), ("/", "web")])]);
    for rest in ["web", "new"] {
        let after = http(&[inline(&[("/", rest)])]);
        expect_stay(&[before.clone(), after], GRACE_PERIOD);
    }
}

#[test]
fn the_cluster_of_a_deleted_tcp_proxy_stays_for_the_grace_period() {
    let before = listener(&[("a", tcp_proxy("old")), ("b", tcp_proxy("web"))]);
    for after in [vec![listener(&[("b", tcp_proxy("new"))])], Vec::new()] {
        expect_stay(&[vec![before.clone()], after], GRACE_PERIOD);
    }
}

#[test]
fn the_cluster_of_a_deleted_chain_and_its_route_configuration_stays_for_the_grace_period() {
    let other = routes("r2", &[("/", "web")]);
    let before = vec![
        listener(&[("a", rds("r1")), ("b", rds("r2"))]),
        routes("r1", &[("/", "old")]),
        other.clone(),
    ];
    let after = vec![listener(&[("b", rds("r2"))]), other];
    expect_stay(&[before, after], GRACE_PERIOD);
}

#[test]
fn the_cluster_of_a_moved_route_or_chain_stays_for_the_drain_time() {
    let forms = |cluster: &str, name: &str| {
        [
            http(&[inline(&[("/", cluster)])]),
            vec![listener(&[("a", tcp_proxy(cluster))])],
            vec![
                listener(&[("a", rds(name))]),
                routes(name, &[("/", cluster)]),
            ],
        ]
    };
    for before in forms("old", "r1") {
        for after in forms("new", "r2") {
            expect_stay(&[before.clone(), after], DRAIN_TIME);
        }
    }
}

#[test]
fn a_move_that_also_edits_its_match_keeps_the_drain_time_unless_the_paths_are_disjoint() {
    let before = http(&[inline(&[("/api", "old"), ("/", "web")])]);
    for (prefix, expected) in [
        ("/api/", DRAIN_TIME),
        ("/a", DRAIN_TIME),
        ("/other", GRACE_PERIOD),
    ] {
        let after = http(&[inline(&[(prefix, "new"), ("/", "web")])]);
        expect_stay(&[before.clone(), after], expected);
    }
}

#[test]
fn a_move_to_an_existing_route_configuration_counts_when_the_old_one_is_deleted_later() {
    let [old, new] = [("r1", "old"), ("r2", "web")].map(|(name, to)| routes(name, &[("/", to)]));
    let chains = |first| listener(&[("a", rds(first)), ("b", rds("r2"))]);
    let publications = [
        vec![chains("r1"), old.clone(), new.clone()],
        vec![chains("r2"), old, new.clone()],
        vec![chains("r2"), new],
    ];
    expect_stay(&publications, DRAIN_TIME);
}

#[test]
fn a_cluster_stays_for_the_drain_time_if_only_the_last_of_its_routes_is_deleted() {
    let publications = [
        http(&[inline(&[("/a", "old"), ("/b", "old")])]),
        http(&[inline(&[("/a", "new"), ("/b", "old")])]),
        http(&[inline(&[("/a", "new")])]),
    ];
    expect_stay(&publications, DRAIN_TIME);
}

#[test]
fn a_cluster_that_a_draining_filter_names_stays_for_the_drain_time() {
    let script = field(3, field(3, "handle:httpCall('old', headers, '', 500)"));
    let lua = field(5, field(4, extension("filters.http.lua.v3.Lua", script)));
    let routes = inline(&[("/login", "old"), ("/", "web")]);
    let last = http(&[inline(&[("/", "web")])]);
    for filter in [authorizer("old"), lua] {
        let first = http(&[routes.clone(), filter]);
        expect_stay(&[first.clone(), last.clone()], DRAIN_TIME);
        let without_filter = http(std::slice::from_ref(&routes));
        expect_stay(&[first, without_filter, last.clone()], DRAIN_TIME);
    }
}

#[test]
fn the_cluster_of_a_deleted_route_stays_while_its_listener_is_nacked_or_unanswered() {
    let discovered = vec![listener(&[("a", rds("r1"))]), routes("r1", &[("/", "old")])];
    for before in [http(&[inline(&[("/", "old")])]), discovered] {
        let source = TestSource::new();
        publish(&source, &before, true);
        let mut pair = connect(PlainClient::delta(), &source);
        pair.client.set_acks(false);
        publish(&source, &[listener(&[("b", tcp_proxy("web"))])], false);
        pair.advance(secs(30));
        assert!(has_old(&pair), "{}", pair.transcript());
        pair.client.nack(&LISTENER);
        pair.advance(secs(2 * DRAIN_TIME));
        assert!(has_old(&pair), "{}", pair.transcript());
    }
}
