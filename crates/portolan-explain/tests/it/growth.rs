//! The steps of a comparison grow in proportion to the configuration, and the skipped connections hide no change.

use std::collections::BTreeSet;

use portolan_core::Snapshot;
use portolan_explain::{Evaluator, Explanation, HttpRequest};
use serde_json::{Value, json};

use crate::fixtures::*;

/// The resources for these clusters, one of each service.
type Shape = fn(&[&str]) -> Vec<Value>;

fn name(service: usize) -> String {
    format!("site{service}.example")
}

fn address(service: usize) -> String {
    format!("10.0.{}.{}", service / 100, service % 100 * 2 + 1)
}

fn by_name(service: usize) -> Value {
    json!({"server_names": [name(service)]})
}

fn by_address(service: usize) -> Value {
    json!({"prefix_ranges": [{"address_prefix": address(service), "prefix_len": 32}]})
}

fn tcp_chain(matcher: &Value, cluster: &str) -> Value {
    let proxy = typed(
        "extensions.filters.network.tcp_proxy.v3.TcpProxy",
        json!({"cluster": cluster}),
    );
    json!({"filter_chain_match": matcher, "filters": [{"name": "tcp", "typed_config": proxy}]})
}

fn listener_at(address: &str, port: usize, chains: &[Value]) -> Value {
    let mut listener = listener(chains);
    listener["name"] = format!("{address}:{port}").into();
    listener["address"] = json!({"socket_address": {"address": address, "port_value": port}});
    listener["listener_filters"] = json!([{"name": "envoy.filters.listener.tls_inspector"}]);
    listener
}

fn for_each(clusters: &[&str], part: impl Fn(usize, &str) -> Value) -> Vec<Value> {
    let services = clusters.iter().enumerate();
    services
        .map(|(service, cluster)| part(service, cluster))
        .collect()
}

fn one_listener(clusters: &[&str], matcher: fn(usize) -> Value) -> Vec<Value> {
    let chains = for_each(clusters, |service, cluster| {
        tcp_chain(&matcher(service), cluster)
    });
    let mut listener = listener_at("0.0.0.0", 443, &chains);
    listener["use_original_dst"] = true.into();
    vec![listener]
}

/// Moves one service to another cluster, among 30 and among 300.
fn assert_linear(shape: Shape) {
    let [small, large] = [30, 300].map(|size| {
        let mut clusters = vec!["a"; size];
        let old = Evaluator::new(&snapshot(&shape(&clusters)));
        clusters[7] = "b";
        let impact = old.compare(&Evaluator::new(&snapshot(&shape(&clusters))));
        assert_eq!(impact.changes()[0].after().clusters(), ["b"]);
        assert!(impact.gaps().is_empty(), "{:?}", impact.gaps());
        impact.steps()
    });
    assert!(large <= 10 * small, "{small} and {large} steps");
}

#[test]
fn chains_by_server_name_cost_linear_steps() {
    assert_linear(|clusters| one_listener(clusters, by_name));
}

#[test]
fn chains_by_wildcard_cost_linear_steps() {
    assert_linear(|clusters| {
        one_listener(
            clusters,
            |service| json!({"server_names": [format!("*.{}", name(service))]}),
        )
    });
}

#[test]
fn chains_by_address_beside_chains_by_name_cost_linear_steps() {
    assert_linear(|clusters| {
        one_listener(clusters, |service| {
            [by_name, by_address][service % 2](service)
        })
    });
}

#[test]
fn chains_by_port_and_name_cost_linear_steps() {
    assert_linear(|clusters| {
        one_listener(
            clusters,
            |service| json!({"destination_port": 1000 + service, "server_names": [name(service)]}),
        )
    });
}

#[test]
fn listeners_on_many_ports_cost_linear_steps() {
    assert_linear(|clusters| {
        for_each(clusters, |service, cluster| {
            listener_at("0.0.0.0", 1000 + service, &[tcp_chain(&json!({}), cluster)])
        })
    });
}

#[test]
fn listeners_with_their_own_address_and_name_cost_linear_steps() {
    assert_linear(|clusters| {
        for_each(clusters, |service, cluster| {
            listener_at(
                &address(service),
                443,
                &[tcp_chain(&by_name(service), cluster)],
            )
        })
    });
}

#[test]
fn chains_with_their_own_filter_and_shared_routes_cost_linear_steps() {
    assert_linear(|clusters| {
        let chains = for_each(clusters, |service, _| {
            let mut chain = chain("routes", &[rbac(&name(service))]);
            chain["filter_chain_match"] = by_address(service);
            chain
        });
        let hosts = for_each(clusters, |service, cluster| {
            host(&name(service), &[to(cluster, "/")])
        });
        vec![listener(&chains), table("routes", &hosts)]
    });
}

fn random_matcher(random: &mut fastrand::Rng) -> Value {
    let mut names = vec!["a.x", "B.x", "a.b.x", "z.y", "*.x", "*.b.x", "*.y"];
    let mut ranges = vec![
        ("0.0.0.0", 0),
        ("10.0.0.9", 24),
        ("10.0.0.1", 32),
        ("10.0.0.2", 31),
        ("::", 0),
    ];
    random.shuffle(&mut names);
    random.shuffle(&mut ranges);
    names.truncate(random.usize(..3));
    ranges.truncate(random.usize(..3));
    let ranges = ranges
        .iter()
        .map(|(start, len)| json!({"address_prefix": start, "prefix_len": len}));
    json!({"server_names": names, "prefix_ranges": Vec::from_iter(ranges)})
}

/// Each chain has a name of its own, and leads to this cluster.
fn random_listeners(random: &mut fastrand::Rng, cluster: &str) -> Snapshot {
    let mut listeners = Vec::new();
    for address in &["0.0.0.0", "10.0.0.1", "10.0.0.3"][..random.usize(1..=3)] {
        let mut chains = Vec::new();
        for at in 0..random.usize(..5) {
            chains.push(tcp_chain(&random_matcher(random), cluster));
            chains[at]["name"] = format!("{address}/{at}").into();
        }
        listeners.push(listener_at(address, 443, &chains));
    }
    snapshot(&listeners)
}

#[test]
fn the_search_finds_each_pair_of_chains_that_a_connection_meets() {
    let chains = |ways: [&Explanation; 2]| ways.map(|way| way.filter_chain().map(str::to_owned));
    for seed in 0..60 {
        let mut random = fastrand::Rng::with_seed(seed);
        let [old, new] =
            ["a", "b"].map(|cluster| Evaluator::new(&random_listeners(&mut random, cluster)));
        let mut found = BTreeSet::from([[None, None]]);
        for change in old.compare(&new).changes() {
            found.insert(chains([change.before(), change.after()]));
        }
        for name in ["a.x", "b.x", "c.x", "a.b.x", "c.b.x", "z.y", "c.y", "c.z"] {
            for address in ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.77", "10.9.9.9"] {
                let request = HttpRequest::new(&format!("https://{name}/")).unwrap();
                let request = request.with_connect_to(&format!("::{address}:")).unwrap();
                let met = chains([&old.explain(&request), &new.explain(&request)]);
                assert!(found.contains(&met), "seed {seed}: {request} meets {met:?}");
            }
        }
    }
}
