//! Examples of each rule. `conditions.rs` has the rarer cases, and `random.rs` tests the property behind them.

mod access_rules;
mod conditions;
mod exposure;
mod random;
mod request;
mod trust;

use portolan_core::internal::NoReferences;
use portolan_core::{Resource, Snapshot};

use super::*;
use crate::pieces::{Piece, PieceChange, Pieces, ReadMode, STAND_IN};

type Text = (TypeUrl, String, String);

fn snapshot(resources: &[Text]) -> Snapshot {
    let mut out = Snapshot::builder();
    for (url, name, text) in resources {
        out.insert(Resource::builder(url, name, body(url, text)))
            .unwrap();
    }
    out.build()
}

/// Each host has a name, domains, and a route with its own prefix for each cluster.
fn routes(name: &str, hosts: &[(&str, &str, &str)]) -> Text {
    let host = |(name, domains, clusters): &(&str, &str, &str)| {
        let route = |(at, to)| {
            format!(r#"routes {{ match {{ prefix: "/{at}" }} route {{ cluster: "{to}" }} }}"#)
        };
        let routes: String = clusters.split(' ').enumerate().map(route).collect();
        let domains = Vec::from_iter(domains.split(' '));
        format!(r#"virtual_hosts {{ name: "{name}" domains: {domains:?} {routes} }}"#)
    };
    (
        ROUTE,
        name.into(),
        format!(
            r#"name: "{name}" {}"#,
            String::from_iter(hosts.iter().map(host))
        ),
    )
}

/// The fields of a chain with a route configuration and further fields of its connection manager.
fn http(routes: &str, more: &str) -> String {
    format!(
        r#"filters {{ typed_config {{ [@HCM] {{ rds {{ config_source @ADS route_config_name: "{routes}" }} {more} }} }} }}"#
    )
}

fn chain(server_name: &str, filters: &str) -> String {
    format!(
        r#"filter_chains {{ filter_chain_match {{ server_names: "{server_name}" }} {filters} }}"#
    )
}

fn listener(name: &str, ip: &str, chains: &[String]) -> Text {
    let address = format!(r#"address {{ socket_address {{ address: "{ip}" port_value: 443 }} }}"#);
    (
        LISTENER,
        name.into(),
        format!("{address} {}", chains.concat()),
    )
}

fn cluster(name: &str, text: &str) -> Text {
    (CLUSTER, name.into(), format!(r#"name: "{name}" {text}"#))
}

fn host(name: &str) -> Piece {
    Piece::whole(&ROUTE, "r").with_member(name)
}

fn backend(name: &str) -> Piece {
    Piece::whole(&CLUSTER, name)
}

/// The waiting pieces by their innermost names, and the mixture.
fn hold(old: &[Text], new: &[Text], seed: &Piece) -> (String, Snapshot) {
    let (old, new) = (snapshot(old), snapshot(new));
    let pieces = Pieces::new(&old, &new, &EnvoyReferences);
    let waiting = pieces.waiting_with([seed.clone()]);
    assert!(waiting.values().all(|cause| cause == seed));
    let names = waiting
        .keys()
        .map(|it| it.member.as_ref().unwrap_or(&it.name).as_str());
    (Vec::from_iter(names).join(" "), pieces.mix(waiting.keys()))
}

/// The clusters `a` to `d` that the versions do not treat alike.
fn unlike(old: &[Text], new: &[Text]) -> String {
    let (old, new) = (snapshot(old), snapshot(new));
    let pieces = Pieces::new(&old, &new, &EnvoyReferences);
    let names = ["a", "b", "c", "d"].into_iter();
    names
        .filter(|name| !pieces.differences_for(&backend(name)).is_empty())
        .collect()
}

#[test]
fn changed_members_are_listed_without_their_resource() {
    let old = snapshot(&[routes(
        "r",
        &[
            ("1", "a", "a"),
            ("2", "b", "b"),
            (STAND_IN, "x", "x"),
            ("4", "d", "d"),
        ],
    )]);
    let new = snapshot(&[routes(
        "r",
        &[("3", "c", "c"), ("1", "a", "b"), ("4", "d", "d")],
    )]);
    let changed = Pieces::new(&old, &new, &EnvoyReferences).changed(&ROUTE);
    let kinds = [
        PieceChange::Changed,
        PieceChange::Removed,
        PieceChange::Added,
    ];
    assert_eq!(
        changed,
        Vec::from_iter(["1", "2", "3"].map(host).into_iter().zip(kinds))
    );
    let resource = new.lookup(&ROUTE, "r").present().unwrap();
    assert_eq!(
        Piece::at(resource, "virtual_hosts[0].routes[0].match"),
        host("3")
    );
    for path in ["virtual_hosts[3]", "virtual_hosts", "name", ""] {
        assert_eq!(Piece::at(resource, path), Piece::of(resource));
    }
}

#[test]
fn a_left_out_host_answers_404_instead_of_the_wildcard() {
    let old = [routes("r", &[("any", "*", "a")])];
    let new = [routes(
        "r",
        &[("any", "*", "b"), ("shop", "Shop.x bad*name", "c")],
    )];
    let (waiting, mixed) = hold(&old, &new, &host("shop"));
    assert_eq!(waiting, "shop");
    let mut expected = routes("r", &[("any", "*", "b")]);
    expected.2 += &format!(r#"virtual_hosts {{ name: "{STAND_IN}" domains: "shop.x" }}"#);
    assert!(mixed.same_content(&snapshot(&[expected])));
}

#[test]
fn a_left_out_host_without_a_wildcard_needs_no_placeholder() {
    let (one, both) = (
        [routes("r", &[("1", "a", "a")])],
        [routes("r", &[("1", "a", "a"), ("2", "b", "b")])],
    );
    assert!(hold(&[], &both, &host("2")).1.same_content(&snapshot(&one)));
}

#[test]
fn a_duplicate_domain_stays_with_its_owner_or_with_no_claimant() {
    let old = snapshot(&[routes("r", &[("1", "x", "a")])]);
    let new = [routes("r", &[("1", "x", "b"), ("2", "X", "c")])];
    let usurpers =
        |old| Pieces::new(old, &snapshot(&new), &EnvoyReferences).usurpers(&host("").resource());
    let empty = Snapshot::empty();
    let claimant = |name| (host(name), Some("x".to_owned()));
    assert_eq!(usurpers(&old), [claimant("2")]);
    assert_eq!(usurpers(&empty), [claimant("1"), claimant("2")]);
    assert_eq!(
        hold(&[routes("r", &[("1", "x", "a")])], &new, &host("2")).0,
        "2"
    );
}

#[test]
fn a_renamed_host_or_route_configuration_remains_while_its_successor_is_left_out() {
    let named = |name| [routes("r", &[(name, "x", "a")])];
    assert_eq!(hold(&named("1"), &named("2"), &host("2")).0, "1 2");
    let on = |name| {
        [
            listener("l", "::", &[chain("x", &http(name, ""))]),
            routes(name, &[("1", "x", "a")]),
        ]
    };
    assert_eq!(hold(&on("q"), &on("r"), &host("1")).0, "(x) q 1");
}

#[test]
fn a_kept_host_holds_its_chain_and_no_other() {
    let version = |more, to| {
        let chains = [chain("x", &http("r", more)), chain("y", &http("s", more))];
        [
            listener("l", "::", &chains),
            routes("r", &[("1", "x", to)]),
            routes("s", &[("1", "y", to)]),
        ]
    };
    let (old, new) = (version("", "a"), version("via: \"2\"", "b"));
    assert_eq!(hold(&old, &new, &host("1")).0, "(x) r 1");
}

#[test]
fn a_left_out_cluster_holds_the_hosts_that_newly_need_it() {
    let old = [
        routes("r", &[("1", "x", "a"), ("2", "y", "a")]),
        cluster("a", ""),
    ];
    let new = [
        routes("r", &[("1", "x", "b"), ("2", "y", "c")]),
        cluster("b", ""),
        cluster("c", ""),
    ];
    let (waiting, mixed) = hold(&old, &new, &backend("b"));
    assert_eq!(waiting, "b 1");
    let expected = [
        routes("r", &[("1", "x", "a"), ("2", "y", "c")]),
        cluster("a", ""),
        cluster("c", ""),
    ];
    assert!(mixed.same_content(&snapshot(&expected)));
    assert_eq!(hold(&[], &new, &backend("b")).0, "b");
}

#[test]
fn listeners_with_one_port_wait_together_only_if_they_exchange_connections() {
    let on = |name, ip, via: &str| {
        listener(
            name,
            ip,
            &[chain("x", &http("r", &format!("via: {via:?}")))],
        )
    };
    let seed = Piece::whole(&LISTENER, "1");
    let old = [on("1", "10.0.0.1", "old"), on("2", "10.0.0.2", "old")];
    assert_eq!(
        hold(
            &old,
            &[on("1", "10.0.0.1", "new"), on("2", "10.0.0.2", "new")],
            &seed
        )
        .0,
        "1"
    );
    assert_eq!(
        hold(
            &old,
            &[on("1", "10.0.0.3", "new"), on("2", "10.0.0.1", "new")],
            &seed
        )
        .0,
        "1 2"
    );
}

#[test]
fn an_internal_listener_waits_with_its_callers() {
    let version = |more| {
        let internal = r#"load_assignment { endpoints { lb_endpoints { endpoint { address {
            envoy_internal_address { server_listener_name: "inner" } } } } } }"#;
        [
            listener(
                "front",
                "::",
                &[chain("x", &http("r", more)), chain("y", &http("t", more))],
            ),
            routes("r", &[("1", "x", "a")]),
            cluster("a", internal),
            (LISTENER, "inner".into(), chain("z", &http("s", more))),
            routes("s", &[("1", "x", "b")]),
        ]
    };
    let (old, new) = (version(""), version("via: \"2\""));
    let [front, inner] = ["front", "inner"].map(|name| Piece::whole(&LISTENER, name));
    assert_eq!(hold(&old, &new, &inner).0, "(x) inner");
    assert_eq!(hold(&old, &new, &front.with_member("(x)")).0, "(x) inner");
    let (old, new) = (snapshot(&old), snapshot(&new));
    let units =
        Pieces::new(&old, &new, &EnvoyReferences).units(&[front.clone(), inner.clone()], |_| true);
    assert_eq!(*units, [[front, inner, host("").resource()]]);
}

#[test]
fn an_internal_listener_waits_with_the_callers_of_its_locality_endpoint() {
    let endpoint =
        r#"endpoint { address { envoy_internal_address { server_listener_name: "inner" } } }"#;
    let list = format!(
        "entries {{ inline_entry {{ resource {{ [{LOCALITY_ENDPOINT}] {{ {endpoint} }} }} }} }}"
    );
    let glob = "xdstp://a/envoy.config.endpoint.v3.LbEndpoint/a/*";
    for (collection, member) in [
        (
            glob,
            (
                LOCALITY_ENDPOINT,
                glob.replace('*', "1"),
                endpoint.to_owned(),
            ),
        ),
        ("list", (ENDPOINT_LIST, "list".to_owned(), list)),
    ] {
        let leds = format!(r#"leds_config @ADS leds_collection_name: "{collection}""#);
        let version = |more| {
            [
                listener("front", "::", &[chain("x", &http("r", more))]),
                routes("r", &[("1", "x", "a")]),
                cluster("a", "type: EDS eds_cluster_config { eds_config @ADS }"),
                (
                    ENDPOINT,
                    "a".into(),
                    format!("endpoints {{ leds_cluster_locality_config {{ {leds} }} }}"),
                ),
                member.clone(),
                (LISTENER, "inner".into(), chain("z", &http("s", more))),
            ]
        };
        let (old, new) = (version(""), version("via: \"2\""));
        let [front, inner] = ["front", "inner"].map(|name| Piece::whole(&LISTENER, name));
        assert_eq!(hold(&old, &new, &inner).0, "(x) inner");
        assert_eq!(hold(&old, &new, &front.with_member("(x)")).0, "(x) inner");
        let (old, new) = (snapshot(&old), snapshot(&new));
        let pieces = Pieces::new(&old, &new, &EnvoyReferences);
        let units = pieces.units(&[front.clone(), inner.clone()], |_| true);
        assert_eq!(*units, [[front, inner, host("").resource()]]);
        assert!(
            pieces
                .units(&[Piece::whole(&member.0, member.1.as_str())], |_| true)
                .is_empty()
        );
    }
}

#[test]
fn a_caller_without_the_servers_reader_stores_no_references() {
    let old = snapshot(&[routes("r", &[("1", "x", "a")])]);
    let new = snapshot(&[routes("r", &[("1", "x", "b")]), cluster("b", "")]);
    let pieces = Pieces::in_mode(&old, &new, ReadMode::Unstored);
    let waiting = pieces.waiting_with([backend("b")]);
    assert!(pieces.mix(waiting.keys()).same_content(&old));
    assert!(!pieces.differences_for(&backend("a")).is_empty());
    for side in [&old, &new] {
        let routes = side.lookup(&ROUTE, "r").present().unwrap();
        assert_eq!(routes.facts(&NoReferences::default()).references(), []);
    }
}

#[test]
fn a_moved_route_affects_its_clusters_and_those_of_its_filters() {
    let authz = "http_filters { typed_config { [@http.ext_authz.v3.ExtAuthz] { grpc_service { envoy_grpc { cluster_name: \"d\" } } } } }";
    let version = |more: &str, hosts: &[(&str, &str, &str)]| {
        [
            listener("l", "::", &[chain("x", &http("r", more))]),
            routes("r", hosts),
        ]
    };
    let before = &[("1", "x", "a b"), ("any", "*", "c")][..];
    assert_eq!(
        unlike(
            &version("", before),
            &version("", &[("1", "x", "a e"), before[1]])
        ),
        "b"
    );
    assert_eq!(
        unlike(
            &version(authz, before),
            &version(authz, &[("1", "x", "a e"), before[1]])
        ),
        "bd"
    );
    assert_eq!(
        unlike(
            &version("", before),
            &version("", &[("1", "x", "a b e"), before[1]])
        ),
        "ab"
    );
    assert_eq!(
        unlike(
            &version("", before),
            &version("", &[before[0], before[1], ("2", "y", "e")])
        ),
        "c"
    );
    assert_eq!(
        unlike(&version("", before), &version("via: \"2\"", before)),
        "abc"
    );
}

#[test]
fn a_changed_route_that_chooses_its_cluster_affects_all_clusters() {
    let old = [routes("r", &[("1", "x", "a")])];
    let mut new = old.clone();
    new[0].2 = new[0].2.replace("cluster:", "cluster_header:");
    assert_eq!(unlike(&old, &new), "abcd");
    let below = |more| {
        [
            listener("l", "::", &[chain("x", &http("r", more))]),
            new[0].clone(),
        ]
    };
    assert_eq!(unlike(&below(""), &below("via: \"2\"")), "abcd");
}
