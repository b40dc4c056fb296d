use portolan_core::Snapshot;
use portolan_core::well_known::{LISTENER, ROUTE};
use portolan_references::EnvoyReferences;
use portolan_resources::{AddTyped, build};

use super::*;
use crate::config::set_of;

/// Virtual hosts with their domains and clusters.
fn routes(hosts: &[(&str, &str, &str)]) -> Snapshot {
    let mut out = Snapshot::builder();
    let mut built = Vec::new();
    for (name, domains, cluster) in hosts {
        out.add(&build::eds_cluster(*cluster)).unwrap();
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

fn host(name: impl ToString) -> Part {
    Part {
        type_url: ROUTE.to_string(),
        name: "routes".to_owned(),
        host: Some(name.to_string()),
    }
}

#[track_caller]
fn assert_withheld(old: &Snapshot, new: &Snapshot, part: Part, expected: &Snapshot) {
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
    let cluster = Part {
        type_url: portolan_core::well_known::CLUSTER.to_string(),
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
    let mut changed = Part::changed(&set_of(&new, &LISTENER), &set_of(&old, &LISTENER));
    assert_withheld(&old, &new, changed.remove(0), &old);
}

/// Returns the invalid parts and the number of probes.
fn search(parts: usize, invalid: &[Part], error: &str) -> (Option<Vec<Part>>, usize) {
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
            Progress::Continues => {}
            Progress::Found => return (Some(search.withheld()), probes),
            Progress::Failed => return (None, probes),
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
