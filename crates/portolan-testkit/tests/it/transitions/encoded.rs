//! Long waits that depend on fields of Envoy's messages: the time of a health check, and the pure move of a listener or discovered host.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, VIRTUAL_HOST};
use portolan_core::{Resource, ResourceBuilder, TypeUrl};
use portolan_engine::SessionConfig;
use portolan_testkit::{Pair, PlainClient, Setup, TestSource};

use crate::protobuf::{extension, field, integer};
use crate::transitions::harness::secs;

/// An EDS cluster whose health check has a timeout of 3 s.
fn cluster(name: &str) -> ResourceBuilder {
    const EDS: usize = 3;
    let over_ads = field(3, field(1, field(3, "")));
    let health_check = field(8, field(1, integer(1, 3)));
    Resource::builder(
        CLUSTER,
        name,
        [field(1, name), integer(2, EDS), over_ads, health_check].concat(),
    )
}

fn endpoints(name: &str) -> ResourceBuilder {
    let address = field(1, field(1, field(1, field(2, name))));
    Resource::builder(
        ENDPOINT,
        name,
        [field(1, name), field(2, field(2, address))].concat(),
    )
}

/// A route configuration with a host for each cluster.
fn routes(clusters: &[&str]) -> ResourceBuilder {
    let mut body = field(1, "r");
    for (position, cluster) in clusters.iter().enumerate() {
        let name = format!("h{position}");
        let route = [field(1, field(1, "/")), field(2, field(1, cluster))].concat();
        body.extend(field(
            2,
            [field(1, &name), field(2, &name), field(3, route)].concat(),
        ));
    }
    Resource::builder(ROUTE, "r", body)
}

fn tcp_listener(cluster: &str, stat_prefix: &str) -> ResourceBuilder {
    let proxy = extension("filters.network.tcp_proxy.v3.TcpProxy", field(2, cluster));
    let chain = field(3, field(3, field(4, proxy)));
    Resource::builder(
        LISTENER,
        "l",
        [field(1, "l"), chain, field(28, stat_prefix)].concat(),
    )
}

fn source(referrer: ResourceBuilder) -> TestSource {
    let source = TestSource::new();
    source.put([
        cluster("a"),
        endpoints("a"),
        cluster("c"),
        endpoints("c"),
        referrer,
    ]);
    source
}

fn connect(source: &TestSource) -> Pair<PlainClient> {
    let setup = Setup::default().with_config(SessionConfig::default());
    let mut pair = Pair::open(PlainClient::delta(), source, setup);
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&ENDPOINT, ["a", "b", "c"]);
    pair.client.subscribe(&LISTENER, []);
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.drive();
    pair
}

/// Asserts that the client gets the published version of a resource after exactly this many seconds.
#[track_caller]
fn expect_arrival(
    pair: &mut Pair<PlainClient>,
    source: &TestSource,
    (url, name): (&TypeUrl, &str),
    seconds: u64,
) {
    let published = source
        .snapshot()
        .unwrap()
        .lookup(url, name)
        .present()
        .unwrap()
        .body();
    pair.advance(secs(seconds - 1));
    assert_ne!(
        pair.client.resources(url)[name].body(),
        published,
        "{}",
        pair.transcript()
    );
    pair.advance(secs(1));
    assert_eq!(
        pair.client.resources(url)[name].body(),
        published,
        "{}",
        pair.transcript()
    );
}

#[test]
fn without_its_ack_a_cluster_is_active_a_second_after_the_timeout_of_its_health_check() {
    let source = source(routes(&["a"]));
    let mut pair = connect(&source);
    pair.client.set_acks(false);
    source.put([cluster("b"), endpoints("b"), routes(&["b"])]);
    pair.advance(secs(5));
    pair.client.ack(&ENDPOINT);
    expect_arrival(&mut pair, &source, (&ROUTE, "r"), 4);
}

#[test]
fn an_edit_of_a_warming_cluster_restarts_the_time_of_its_health_check() {
    let source = source(routes(&["a"]));
    let mut pair = connect(&source);
    pair.client.set_acks(false);
    source.put([cluster("b"), endpoints("b"), routes(&["b"])]);
    pair.drive();
    pair.client.ack(&ENDPOINT);
    pair.advance(secs(3));

    let alt_stat_name = field(28, "edited");
    let edited = [cluster("b").build().unwrap().body().to_vec(), alt_stat_name].concat();
    source.put([Resource::builder(CLUSTER, "b", edited)]);
    pair.drive();
    pair.client.ack(&ENDPOINT);
    expect_arrival(&mut pair, &source, (&ROUTE, "r"), 4);
}

#[test]
fn a_listener_that_only_moves_gets_the_long_wait() {
    let source = source(tcp_listener("a", ""));
    let mut pair = connect(&source);
    source.put([cluster("b"), tcp_listener("b", "")]);
    expect_arrival(&mut pair, &source, (&LISTENER, "l"), 20);
}

#[test]
fn a_moving_listener_that_changes_again_gets_the_short_wait() {
    let source = source(tcp_listener("a", ""));
    let mut pair = connect(&source);
    source.put([cluster("b"), tcp_listener("b", "")]);
    pair.advance(secs(5));
    source.put([tcp_listener("b", "edge")]);
    expect_arrival(&mut pair, &source, (&LISTENER, "l"), 2);
}

#[test]
fn streams_with_the_same_waiting_hosts_share_their_mix() {
    let source = source(routes(&["a", "a"]));
    let mut pairs = [connect(&source), connect(&source)];
    source.put([cluster("b"), routes(&["b", "c"])]);
    let [first, second] = pairs.each_mut().map(|pair| {
        pair.drive();
        pair.client.resources(&ROUTE)["r"].clone()
    });
    assert_eq!(first.body(), routes(&["a", "c"]).build().unwrap().body());
    assert_eq!(first.identity(), second.identity());
}

/// A host that `discovering_routes` selects. Without a cluster, it blocks all requests.
fn discovered_host(domain: &str, cluster: Option<&str>) -> ResourceBuilder {
    let name = format!("r/{domain}");
    let action = match cluster {
        Some(cluster) => field(2, field(1, cluster)),
        None => field(7, integer(1, 403)),
    };
    let route = [field(1, field(1, "/")), action].concat();
    let body = [field(1, &name), field(2, domain), field(3, route)].concat();
    Resource::builder(VIRTUAL_HOST, name, body)
}

fn discovering_routes() -> ResourceBuilder {
    let vhds = field(9, field(1, field(3, "")));
    Resource::builder(ROUTE, "r", [field(1, "r"), vhds].concat())
}

fn with_discovered_hosts() -> (TestSource, Pair<PlainClient>) {
    let source = source(discovering_routes());
    source.put([
        discovered_host("*", Some("a")),
        discovered_host("blog", Some("c")),
    ]);
    let mut pair = connect(&source);
    pair.client.subscribe(&VIRTUAL_HOST, ["r/*", "r/blog"]);
    pair.drive();
    (source, pair)
}

#[test]
fn a_discovered_host_waits_by_itself_beside_the_block_of_another_one() {
    let (source, mut pair) = with_discovered_hosts();
    source.put([cluster("b"), discovered_host("*", Some("b"))]);
    pair.advance(secs(5));
    source.put([discovered_host("blog", None)]);
    pair.drive();
    let blocked = discovered_host("blog", None).build().unwrap();
    assert_eq!(
        pair.client.resources(&VIRTUAL_HOST)["r/blog"].body(),
        blocked.body()
    );
    expect_arrival(&mut pair, &source, (&VIRTUAL_HOST, "r/*"), 15);
}

#[test]
fn a_discovered_host_that_takes_over_requests_gets_the_short_wait() {
    let (source, mut pair) = with_discovered_hosts();
    source.put([cluster("b"), discovered_host("*", Some("b"))]);
    pair.advance(secs(5));
    source.remove(&VIRTUAL_HOST, ["r/blog"]);
    expect_arrival(&mut pair, &source, (&VIRTUAL_HOST, "r/*"), 2);
}

/// The cluster `b` with `wait_for_warm_on_init: false`.
fn cluster_without_pause() -> ResourceBuilder {
    let body = cluster("b").build().unwrap().body().to_vec();
    Resource::builder(CLUSTER, "b", [body, field(54, "")].concat())
}

#[test]
fn the_ack_of_a_cluster_without_wait_for_warm_on_init_does_not_end_the_wait() {
    let source = source(routes(&["a"]));
    let mut pair = connect(&source);
    source.put([cluster_without_pause(), endpoints("b"), routes(&["b"])]);
    expect_arrival(&mut pair, &source, (&ROUTE, "r"), 4);
}

#[test]
fn a_move_to_an_old_dns_cluster_without_wait_for_warm_on_init_does_not_wait() {
    const STRICT_DNS: usize = 1;
    let body = [field(1, "b"), integer(2, STRICT_DNS), field(54, "")].concat();
    let source = source(routes(&["a"]));
    let mut pair = connect(&source);
    source.put([Resource::builder(CLUSTER, "b", body)]);
    pair.advance(secs(5));
    source.put([routes(&["b"])]);
    pair.drive();
    let published = routes(&["b"]).build().unwrap().body();
    assert_eq!(pair.client.resources(&ROUTE)["r"].body(), published);
}

/// Like [`routes`], but all hosts have one name.
fn namesakes(clusters: &[&str]) -> ResourceBuilder {
    let mut body = field(1, "r");
    for (position, cluster) in clusters.iter().enumerate() {
        let route = [field(1, field(1, "/")), field(2, field(1, cluster))].concat();
        let domain = field(2, format!("h{position}"));
        body.extend(field(
            2,
            [field(1, "service"), domain, field(3, route)].concat(),
        ));
    }
    Resource::builder(ROUTE, "r", body)
}

#[test]
fn each_of_several_hosts_with_one_name_waits_by_itself() {
    let source = source(namesakes(&["a", "a", "a"]));
    let mut pair = connect(&source);
    source.put([cluster("b"), namesakes(&["b", "a", "c"])]);
    pair.drive();
    let mix = namesakes(&["a", "a", "c"]).build().unwrap();
    assert_eq!(pair.client.resources(&ROUTE)["r"].body(), mix.body());
    expect_arrival(&mut pair, &source, (&ROUTE, "r"), 20);
}
