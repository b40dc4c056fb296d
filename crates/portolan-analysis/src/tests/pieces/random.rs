//! Seeded changes of listeners, filter chains, extension configurations, route configurations and virtual hosts.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use portolan_types::envoy::config::route::v3::{route, route_action};

use super::request::{Proxy, Request, Way};
use super::*;
use crate::pieces::DECIDING;

const IPS: [&str; 2] = ["0.0.0.0", "10.0.0.1"];
const MATCHERS: [&str; 7] = [
    "",
    r#"server_names: "a.x""#,
    r#"server_names: "b.x""#,
    r#"server_names: "*.x""#,
    r#"server_names: "a.x" application_protocols: "h2""#,
    "destination_port { value: 81 }",
    r#"destination_port { value: 81 } server_names: "a.x""#,
];
const DOMAINS: [&str; 5] = ["*", "*.x", "a.*", "a.x", "b.x"];

/// A configuration. Those of one seed differ in one of 4, 8 or 16 choices.
struct Choices {
    seed: u64,
    version: u64,
}

impl Choices {
    fn pick(&self, purpose: impl Hash, count: usize) -> usize {
        let hash = |salt: u64| {
            let mut hasher = DefaultHasher::new();
            (self.seed, salt, &purpose).hash(&mut hasher);
            hasher.finish() as usize
        };
        let rarity = 4 << (self.seed % 3);
        let changes = self.version > 0 && hash(100 + self.version) % rarity == 0;
        hash(if changes { self.version } else { 0 }) % count
    }

    fn filters(&self, chain: (usize, usize)) -> String {
        let filter = match self.pick(("filter", chain), 4) {
            at @ ..2 => format!(
                r#"http_filters {{ name: "e{at}" config_discovery {{ config_source @ADS }} }}"#
            ),
            _ => String::new(),
        };
        let more = format!(r#"{filter} via: "{}""#, self.pick(("chain", chain), 9));
        http(&format!("r{}", self.pick(("routes", chain), 3)), &more)
    }

    fn listener(&self, at: usize) -> Option<Text> {
        let ip = (0..IPS.len()).find(|ip| self.pick(("ip", ip), 3) == at)?;
        let mut chains = vec![format!(
            r#"listener_filters {{ name: "{}" }}"#,
            self.pick(("listener", at), 9)
        )];
        // Half of the seeds only match on server names, as most gateways do.
        let matchers = MATCHERS.iter().take(4 + 3 * (self.seed as usize / 3 % 2));
        for (chain, matchers) in matchers.enumerate() {
            let name = ["", "p", "q"].get(self.pick(("name", at, chain), 5));
            if let Some(name) = name.map(|it| it.replace(['p', 'q'], &format!("{it}{chain}"))) {
                let filters = self.filters((at, chain));
                chains.push(format!(r#"filter_chains {{ name: "{name}" filter_chain_match {{ {matchers} }} {filters} }}"#));
            }
        }
        if chains.len() == 1 || self.pick(("default", at), 2) == 0 {
            chains.push(format!(
                "default_filter_chain {{ {} }}",
                self.filters((at, 9))
            ));
        }
        Some(listener(&format!("l{at}"), IPS[ip], &chains))
    }

    fn routes(&self, at: usize) -> Text {
        let host = |host: usize| {
            let own = DOMAINS
                .iter()
                .filter(|it| self.pick(("domain", at, it), 5) == host);
            let to =
                [0, 1].map(|route| format!("c{}", self.pick(("cluster", at, host, route), 12)));
            (
                format!("h{host}"),
                Vec::from_iter(own.copied()).join(" "),
                to.join(" "),
            )
        };
        let hosts: Vec<_> = (0..4).map(host).filter(|host| !host.1.is_empty()).collect();
        let hosts = hosts.iter().map(|(a, b, c)| (&**a, &**b, &**c));
        let mut routes = routes(&format!("r{at}"), &Vec::from_iter(hosts));
        routes.2 += &format!(r#"internal_only_headers: "{}""#, self.pick(("rest", at), 9));
        routes
    }

    /// It only has the route configurations, filters and clusters that it uses.
    fn texts(&self) -> Vec<Text> {
        let mut all: Vec<_> = (0..3).filter_map(|at| self.listener(at)).collect();
        let routes = (0..3).map(|at| self.routes(at));
        let filter = |at| {
            (
                EXTENSION_CONFIG,
                format!("e{at}"),
                format!(r#"name: "{}""#, self.pick(("ecds", at), 9)),
            )
        };
        let clusters = (0..12).map(|at| cluster(&format!("c{at}"), ""));
        for resource in routes.chain((0..2).map(filter)).chain(clusters) {
            if all
                .iter()
                .any(|user| user.2.contains(&format!("{:?}", resource.1)))
            {
                all.push(resource);
            }
        }
        all
    }

    fn snapshot(&self) -> Snapshot {
        snapshot(&self.texts())
    }
}

fn ways(snapshot: &Snapshot) -> Vec<(Request, Way)> {
    let (proxy, mut ways) = (Proxy::new(snapshot), Vec::new());
    let connections = [
        (80, "a.x", ""),
        (80, "a.x", "h2"),
        (80, "b.x", ""),
        (80, "c.x", ""),
        (80, "", ""),
        (81, "a.x", ""),
        (81, "b.x", ""),
    ];
    for (ip, (port, server_name, protocol)) in ["10.0.0.1", "10.0.0.2"]
        .into_iter()
        .flat_map(|ip| connections.map(|it| (ip, it)))
    {
        for host in ["a.x", "b.x", "c.x", "a.y", "z"] {
            let request = Request {
                ip,
                port,
                server_name,
                protocol,
                host,
            };
            ways.push((request, proxy.follow(request)));
        }
    }
    ways
}

fn clusters(way: &Way) -> Vec<&str> {
    let routes = way.host.iter().flat_map(|host| &host.routes);
    let clusters = routes.filter_map(|route| match route.action.as_ref()? {
        route::Action::Route(action) => match action.cluster_specifier.as_ref()? {
            route_action::ClusterSpecifier::Cluster(name) => Some(name.as_str()),
            _ => None,
        },
        _ => None,
    });
    clusters.collect()
}

fn is_closed(way: &Way) -> bool {
    let names = way.chain.iter().map(|it| &it.name);
    names
        .chain(way.host.iter().map(|it| &it.name))
        .any(|name| name.starts_with(STAND_IN))
}

/// Whether a request ends early because the piece that would serve it waits, or because it did so before.
fn may_end(got: &Way, before: &Way, after: &Way) -> bool {
    let ends = |way: &Way| way.host.is_none() || is_closed(way);
    // Its new filter chain has no virtual host for it, and then needs no placeholder.
    let lacks_host = got.chain != before.chain && got.chain == after.chain;
    ends(got) && (ends(before) || is_closed(got) || lacks_host)
}

fn seeds(default: u32) -> std::ops::Range<u64> {
    0..std::env::var("PIECES_SEEDS").map_or_else(|_| default.into(), |count| count.parse().unwrap())
}

#[test]
fn in_any_mixture_each_request_meets_its_old_pieces_or_its_new_ones() {
    let mut counts = BTreeMap::<_, usize>::new();
    let seeds = seeds(portolan_cases::count(100));
    for seed in seeds.clone() {
        let choices = |version| Choices { seed, version };
        // A first snapshot keeps its routes to a cluster that is left out.
        let is_first = seed % 10 == 9;
        let mut old = if is_first {
            Snapshot::empty()
        } else {
            choices(0).snapshot()
        };
        // The second change starts from a mixture.
        for version in 1..3 {
            let new = choices(version).snapshot();
            let pieces = Pieces::new(&old, &new, &EnvoyReferences);
            let changed = DECIDING
                .iter()
                .cloned()
                .chain([CLUSTER])
                .flat_map(|url| pieces.changed(&url));
            let changed: Vec<_> = changed.map(|(piece, _)| piece).collect();
            let pick = |at| {
                changed
                    .get(choices(0).pick((at, version), changed.len().max(1)))
                    .cloned()
            };
            let waiting = pieces.waiting_with((0..1 + seed % 2).filter_map(pick));
            let mixed = pieces.mix(waiting.keys());
            let all = [&old, &new, &mixed].map(ways);
            let mut proxy = Proxy::new(&old);
            proxy.has_placeholders = false;
            let mut differs = [false; 2];
            for (((request, before), (_, after)), (_, got)) in
                all[0].iter().zip(&all[1]).zip(&all[2])
            {
                let context = || {
                    let waiting = Vec::from_iter(waiting.keys().map(Piece::to_string)).join("\n");
                    format!(
                        "seed {seed}.{version}, {request:?}\n{waiting}\n{before}\n{after}\n{got}"
                    )
                };
                let is_reopened = || is_closed(before) && *got == proxy.follow(*request);
                let is_known = got == before || got == after;
                assert!(
                    is_known || may_end(got, before, after) || is_reopened(),
                    "{}",
                    context()
                );
                let exists = |name: &&str| mixed.lookup(&CLUSTER, name).present().is_some();
                assert!(
                    is_first || clusters(got).iter().all(exists),
                    "{}",
                    context()
                );
                *counts.entry("closed").or_default() += usize::from(is_closed(got));
                differs = [differs[0] || got != before, differs[1] || got != after];
            }
            *counts.entry("divided").or_default() += usize::from(differs == [true; 2]);
            drop(pieces);
            old = mixed;
        }
    }
    assert!(
        counts.values().all(|count| *count as u64 > seeds.end / 4),
        "{counts:?}"
    );
}

#[test]
fn the_requests_of_a_cluster_that_is_treated_alike_meet_equal_pieces() {
    let mut alike = 0;
    // Only a few seeds change a host in this way, so a share of them would prove nothing.
    let seeds = seeds(100);
    for seed in seeds.clone() {
        let [old, new] = [0, 1].map(|version| Choices { seed, version }.snapshot());
        let pieces = Pieces::new(&old, &new, &EnvoyReferences);
        for ((request, before), (_, after)) in ways(&old).iter().zip(&ways(&new)) {
            for (route, cluster) in [before, after]
                .into_iter()
                .flat_map(|way| clusters(way).into_iter().enumerate())
            {
                let on_route = |way: &Way| {
                    let mut way = way.clone();
                    way.host.iter_mut().for_each(|host| {
                        host.routes = Vec::from_iter(host.routes.get(route).cloned())
                    });
                    way
                };
                if pieces.differences_for(&backend(cluster)).is_empty() {
                    assert_eq!(
                        on_route(before),
                        on_route(after),
                        "seed {seed}, {request:?}, {cluster}"
                    );
                    alike += u64::from(before != after);
                }
            }
        }
    }
    assert!(
        alike > seeds.end / 2,
        "only {alike} requests passed a changed host"
    );
}

#[test]
fn skipping_the_comparison_misses_no_route_that_chooses_its_cluster() {
    const ACTIONS: [&str; 5] = [
        "cluster_header: \"c1\"",
        "cluster_specifier_plugin: \"c1\"",
        "inline_cluster_specifier_plugin {}",
        "weighted_clusters { clusters { cluster_header: \"c1\" } }",
        "weighted_clusters { clusters { name: \"c1\" } }",
    ];
    let mut affected = 0;
    let seeds = seeds(100);
    for seed in seeds.clone() {
        let action = ACTIONS[seed as usize % ACTIONS.len()];
        let [old, new] = [0, 1].map(|version| {
            let mut texts = Choices { seed, version }.texts();
            // The seed selects the old version, the new one, both or neither.
            if (seed >> version) % 2 == 1 {
                for (_, _, text) in &mut texts {
                    *text = text.replace("cluster: \"c1\"", action);
                }
            }
            snapshot(&texts)
        });
        let pieces = Pieces::new(&old, &new, &EnvoyReferences);
        let found = pieces.differences_for_any_cluster();
        // No cluster has the empty name, so only such routes can affect it.
        assert_eq!(found, pieces.differences_for(&backend("")), "seed {seed}");
        affected += u64::from(!found.is_empty());
    }
    assert!(affected > seeds.end / 20, "only {affected} changes");
}

#[test]
fn a_shared_comparison_equals_an_own_one_for_each_reader_and_old_snapshot() {
    let readers: [Arc<dyn portolan_core::References>; 2] =
        [Arc::new(EnvoyReferences), Arc::new(NoReferences::default())];
    let differences = |pieces: Pieces<'_>| {
        Vec::from_iter((0..12).map(|at| pieces.differences_for(&backend(&format!("c{at}")))))
    };
    for seed in seeds(30) {
        let [old, new] = [0, 1].map(|version| Choices { seed, version }.snapshot());
        // The streams differ in one type, so they often store their results in the same difference.
        let ahead = [ROUTE, LISTENER]
            .map(|url| old.with_sets([(url.clone(), new.set(&url).unwrap().clone())]));
        for reader in &readers {
            for old in [&old, &ahead[0], &ahead[1], &old] {
                let own = differences(Pieces::new(old, &new, &**reader));
                assert_eq!(
                    differences(Pieces::shared(old, &new, reader)),
                    own,
                    "seed {seed}"
                );
            }
        }
    }
}
