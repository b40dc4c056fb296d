use std::time::Duration;

use portolan_analysis::EnvoyReferences;
use portolan_analysis::pieces::Piece;
use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE};
use portolan_core::{Snapshot, TypeUrl};
use portolan_resources::{AddTyped, TypedResource, build};
use portolan_types::envoy::config::route::v3::{RouteConfiguration, VirtualHost};
use prost::Message;

use super::bisection::{Search, SearchState};
use super::stored_piece::StoredPiece;
use super::units::withhold;
use super::{Probe, Withholding};
use crate::configuration::set_of;
use crate::growth::{allocations, assert_linear, gateway};

/// Virtual hosts with their domains and clusters.
fn routes(hosts: &[(&str, &str, &str)]) -> Snapshot {
    let mut out = Snapshot::builder();
    let mut built = Vec::new();
    for (name, domains, cluster) in hosts {
        out.upsert(build::eds_cluster(*cluster).to_resource())
            .unwrap();
        built.push(build::virtual_host(
            *name,
            domains.split(' '),
            [build::prefix_route("/", *cluster)],
        ));
    }
    out.add(&build::route_configuration("routes", built))
        .unwrap();
    out.build()
}

fn host(name: impl ToString) -> StoredPiece {
    StoredPiece {
        type_url: ROUTE.to_string(),
        name: "routes".to_owned(),
        host: Some(name.to_string()),
    }
}

fn whole(url: &TypeUrl, name: &str) -> StoredPiece {
    StoredPiece::of(&Piece::whole(url, name))
}

#[track_caller]
fn assert_withheld(old: &Snapshot, new: &Snapshot, part: StoredPiece, expected: &Snapshot) {
    let result = withhold(new, old, vec![part], &EnvoyReferences::default());
    for url in [ROUTE, LISTENER] {
        assert!(
            set_of(&result, &url).same_content(&set_of(expected, &url)),
            "{url}"
        );
    }
    for resource in expected.sets().flat_map(|(_, set)| set.iter()) {
        assert!(
            result
                .lookup(resource.type_url(), resource.name())
                .present()
                .is_some()
        );
    }
}

#[test]
fn a_withheld_virtual_host_keeps_its_cluster_while_others_change() {
    let old = routes(&[("a", "a", "a1"), ("b", "b", "b1")]);
    let new = routes(&[("a", "a", "a2"), ("b", "b", "b2")]);
    let expected = routes(&[("a", "a", "a1"), ("b", "b", "b2")]);
    assert_withheld(&old, &new, host("a"), &expected);
    let cluster = StoredPiece {
        type_url: CLUSTER.to_string(),
        name: "a2".to_owned(),
        host: None,
    };
    assert_withheld(&old, &new, cluster, &expected);
}

#[test]
fn a_domain_that_moved_to_or_from_a_withheld_virtual_host_has_one_owner() {
    let old = routes(&[("a", "a x", "a1"), ("b", "b", "b1")]);
    let moved = routes(&[("a", "a", "a1"), ("b", "b x", "b1")]);
    assert_withheld(&old, &moved, host("a"), &old);
    assert_withheld(&old, &moved, host("b"), &old);
    let renamed = routes(&[("b", "b", "b1"), ("c", "a x", "a1")]);
    assert_withheld(&old, &renamed, host("c"), &old);
}

#[test]
fn a_duplicate_domain_does_not_freeze_its_first_owner() {
    let old = routes(&[("a", "a x", "a1")]);
    let new = routes(&[("a", "a x", "a2"), ("b", "x", "b1")]);
    assert_withheld(&old, &new, host("b"), &routes(&[("a", "a x", "a2")]));
    let resolved = routes(&[("a", "a", "a2"), ("b", "x", "b1")]);
    assert_ne!(host("b").version(&new), host("b").version(&resolved));
}

#[test]
fn a_renamed_listener_remains_while_its_successor_is_withheld() {
    let [old, new] = ["old", "new"].map(|name| {
        let mut out = Snapshot::builder();
        out.add(&build::listener(
            name,
            std::net::SocketAddr::from(([0; 4], 80)),
            [],
        ))
        .unwrap();
        out.build()
    });
    let mut changed = StoredPiece::changed(&set_of(&new, &LISTENER), &set_of(&old, &LISTENER));
    assert_withheld(&old, &new, changed.remove(0), &old);
}

/// Returns the invalid pieces and the number of probes.
fn search(parts: usize, invalid: &[StoredPiece], error: &str) -> (Option<Vec<StoredPiece>>, usize) {
    let mut search = Search::new((0..parts).map(host).collect(), |part| {
        part.is_named_in(error)
    });
    let mut probes = 0;
    loop {
        probes += 1;
        let withheld = search.withheld();
        match search.answered(
            invalid
                .iter()
                .any(|part| !withheld.contains(part))
                .then_some(error),
        ) {
            SearchState::Continues => {}
            SearchState::Found => return (Some(search.withheld()), probes),
            SearchState::Failed => return (None, probes),
        }
    }
}

#[test]
fn the_search_finds_every_subset_even_if_the_error_names_other_parts() {
    for (subset, error) in (0..128).flat_map(|subset| [(subset, ""), (subset, "2 and 5")]) {
        let invalid: Vec<_> = (0..7)
            .filter(|bit| subset >> bit & 1 == 1)
            .map(host)
            .collect();
        let mut found = search(7, &invalid, error).0.unwrap();
        found.sort();
        assert_eq!(found, invalid);
    }
}

#[test]
fn the_number_of_probes_is_limited() {
    assert!((0..200).all(|bad| search(200, &[host(bad)], "").1 <= 19));
    assert_eq!(search(200, &[host(17)], "host 17: invalid").1, 3);
    assert_eq!(search(200, &[host("unchanged")], ""), (None, 1));
    let (found, probes) = search(200, &(0..200).map(host).collect::<Vec<_>>(), "");
    assert!(found.is_none() && probes < 50);
}

#[test]
fn a_virtual_host_is_not_divided_from_changed_fields_of_its_route_configuration() {
    let config = |hosts: &[(&str, &str)], header: &str| {
        let hosts = hosts
            .iter()
            .map(|(name, to)| build::virtual_host(*name, [*name], [build::prefix_route("/", *to)]));
        let mut routes = build::route_configuration("routes", hosts);
        routes.request_headers_to_remove.push(header.to_owned());
        let mut out = Snapshot::builder();
        out.add(&routes).unwrap();
        out.build()
    };
    let old = config(&[("www", "1")], "old-rule");
    let new = config(&[("payroll", "1"), ("www", "2")], "new-rule");
    let routes = whole(&ROUTE, "routes");
    assert_eq!(
        StoredPiece::changed(&set_of(&new, &ROUTE), &set_of(&old, &ROUTE)),
        std::slice::from_ref(&routes)
    );
    assert_withheld(&old, &new, routes, &old);
    assert_withheld(&old, &new, host("www"), &old);
}

#[test]
fn a_listener_that_takes_connections_from_another_one_is_withheld_with_it() {
    let config = |listeners: &[(&str, &str, u32)]| {
        let mut out = Snapshot::builder();
        for (name, address, revision) in listeners {
            let mut listener =
                build::listener(*name, address.parse::<std::net::SocketAddr>().unwrap(), []);
            listener.stat_prefix = revision.to_string();
            out.add(&listener).unwrap();
        }
        out.build()
    };
    let old = config(&[("any", "0.0.0.0:80", 1), ("other", "0.0.0.0:81", 1)]);
    let new = config(&[
        ("any", "0.0.0.0:80", 2),
        ("login", "10.0.0.1:80", 1),
        ("other", "0.0.0.0:81", 2),
    ]);
    let expected = config(&[("any", "0.0.0.0:80", 1), ("other", "0.0.0.0:81", 2)]);
    assert_withheld(&old, &new, whole(&LISTENER, "login"), &expected);
}

/// The virtual host that Envoy chooses for a host name. Panics if a domain has two of them.
fn virtual_host_for(snapshot: &Snapshot, request: &str) -> Option<VirtualHost> {
    let routes =
        RouteConfiguration::decode(snapshot.lookup(&ROUTE, "routes").present()?.body()).unwrap();
    let rank = |domain: &str| match (domain.strip_prefix('*'), domain.strip_suffix('*')) {
        (Some(""), _) => Some((0, 0)),
        (Some(suffix), _) => {
            (request.len() > suffix.len() && request.ends_with(suffix)).then_some((2, suffix.len()))
        }
        (_, Some(prefix)) => (request.len() > prefix.len() && request.starts_with(prefix))
            .then_some((1, prefix.len())),
        _ => (domain == request).then_some((3, 0)),
    };
    let hosts = routes.virtual_hosts.iter();
    let mut matches: Vec<_> = hosts
        .flat_map(|host| {
            host.domains
                .iter()
                .filter_map(move |domain| Some((rank(domain)?, host)))
        })
        .collect();
    matches.sort_by_key(|(rank, _)| *rank);
    assert!(matches.windows(2).all(|pair| pair[0].0 != pair[1].0));
    matches.pop().map(|(_, host)| host.clone())
}

#[test]
fn each_request_meets_the_virtual_host_of_the_old_or_the_new_configuration() {
    const DOMAINS: [&str; 7] = ["*", "*.x", "*.b.x", "a.*", "a.b.*", "a.b.x", "c.x"];
    const NAMES: [&str; 4] = ["0", "1", "2", "3"];
    let mut divided = 0;
    for seed in 0..500 {
        let random = |purpose: &str, at: usize| {
            crate::configuration::digest([format!("{seed} {purpose} {at}")]) as usize
        };
        let config = |is_new: bool| {
            let choose = |purpose: &str, at, count| match is_new && random(purpose, at) % 3 == 0 {
                true => random(purpose, at) / 1000 % count,
                false => random(purpose, at) / 3 % count,
            };
            let hosts = (0..NAMES.len()).map(|host| {
                let domains =
                    (0..DOMAINS.len()).filter(|at| choose("owner", *at, NAMES.len() + 2) == host);
                (
                    NAMES[host],
                    Vec::from_iter(domains.map(|at| DOMAINS[at])).join(" "),
                    NAMES[choose("cluster", host, 4)],
                )
            });
            let hosts: Vec<_> = hosts
                .filter(|(_, domains, _)| !domains.is_empty())
                .collect();
            routes(&Vec::from_iter(hosts.iter().map(
                |(name, domains, cluster)| (*name, domains.as_str(), *cluster),
            )))
        };
        let (old, new) = (config(false), config(true));
        let mixed = withhold(
            &new,
            &old,
            vec![host(random("bad", 0) % 4), host(random("bad", 1) % 4)],
            &EnvoyReferences::default(),
        );
        for request in [
            "a.b.x", "a.b.y", "a.c.x", "a.b.b.x", "a.c.b.x", "a.y", "c.x", "d.b.x", "d.x", "z",
        ] {
            let [old, new, mixed] =
                [&old, &new, &mixed].map(|snapshot| virtual_host_for(snapshot, request));
            assert!(
                mixed == old || mixed == new,
                "seed {seed}, {request}: {old:?}\n{new:?}\n{mixed:?}"
            );
        }
        divided += usize::from(
            [&old, &new]
                .iter()
                .all(|whole| !set_of(whole, &ROUTE).same_content(&set_of(&mixed, &ROUTE))),
        );
    }
    assert!(divided > 100, "only {divided} changes were divided");
}

fn changed(url: &TypeUrl, old: &Snapshot, new: &Snapshot) -> Vec<StoredPiece> {
    StoredPiece::changed(&set_of(new, url), &set_of(old, url))
}

/// The cost of the proof that a probe without any change of the NACKed type fails no request.
fn cost_of_first_probe(fallback: &Snapshot, target: &Snapshot, nacked: &TypeUrl) -> u64 {
    let references = EnvoyReferences::default();
    let result = &withhold(
        target,
        fallback,
        changed(nacked, fallback, target),
        &references,
    );
    let withholding = Withholding {
        fallback,
        target,
        result,
        nacked,
    };
    allocations(|| assert!(!withholding.reaches_empty_backend(target, &references)))
}

#[test]
fn a_probe_is_linear_if_all_clusters_are_renamed() {
    for nacked in [CLUSTER, ROUTE] {
        assert_linear(|size| {
            cost_of_first_probe(
                &gateway(size, "blue", 1),
                &gateway(size, "green", 1),
                &nacked,
            )
        });
    }
}

#[test]
fn a_probe_is_linear_if_all_hosts_leave_clusters_without_endpoints() {
    assert_linear(|size| {
        let old = gateway(size, "blue", 0);
        let new = old.with_sets([(ROUTE, set_of(&gateway(size, "green", 1), &ROUTE))]);
        cost_of_first_probe(&old, &new, &ROUTE)
    });
}

#[test]
fn a_change_of_all_hosts_during_a_search_is_linear() {
    assert_linear(|size| {
        let acked = gateway(size, "blue", 1);
        let nacked = gateway(size, "green", 1);
        let next = nacked.with_sets([(ROUTE, set_of(&gateway(size, "red", 1), &ROUTE))]);
        let hosts = changed(&ROUTE, &acked, &nacked);
        let postponed = changed(&CLUSTER, &acked, &nacked);
        let mut probe = Probe::new(ROUTE, acked, hosts, |_| false, postponed, Duration::ZERO);
        let cost = allocations(|| probe.target_changed(&nacked, &next));
        assert_eq!(probe.state(), SearchState::Continues);
        cost
    });
}

#[test]
fn a_deleted_cluster_prevents_a_probe_if_one_of_its_routes_moves_to_a_valid_cluster() {
    let old = routes(&[
        ("a", "a", "deleted"),
        ("b", "b", "deleted"),
        ("c", "c", "valid"),
    ]);
    for (cluster, expected) in [("withheld", false), ("valid", true)] {
        let new = routes(&[
            ("a", "a", "withheld"),
            ("b", "b", cluster),
            ("c", "c", "valid"),
        ]);
        let withholding = Withholding {
            fallback: &old,
            target: &new,
            result: &old,
            nacked: &CLUSTER,
        };
        assert_eq!(
            withholding.reaches_empty_backend(&new, &EnvoyReferences::default()),
            expected
        );
    }
}
