//! The scopes and authorities that can meet different virtual hosts.

use std::collections::{BTreeSet, HashMap, HashSet};

use portolan_core::TypeUrl;

use super::ImpactSearch;
use super::clients::OTHER_NAME;
use super::routes::HostPair;
use crate::model::filters::ChainedFilter;
use crate::model::manager::{ManagerModel, RouteSource};
use crate::model::scopes::RouteScope;
use crate::model::table::{HostRoutes, RouteTable};
use crate::model::vhds::HostOrigin;
use crate::model::{FieldPlace, digest};
use crate::{Evaluator, HttpRequest};

/// The number of wildcards of each kind that are combined: `api.*` and `*.example` share `api.other.example`.
const MAX_CROSSED: usize = 32;

/// Authorities that stand for the domains of two route configurations.
#[derive(Clone)]
pub(super) struct DomainExamples {
    /// One for each domain. Exact names are first, because they make the best witnesses.
    single: Vec<String>,
    /// Those that match two wildcards.
    crossed: Vec<String>,
}

impl<'a> ImpactSearch<'a> {
    /// `surroundings` are the digests of all that precedes the routes.
    pub(super) fn compare_managers(
        &mut self,
        connection: &HttpRequest,
        managers: [Option<&'a ManagerModel>; 2],
        surroundings: [Option<u64>; 2],
    ) {
        let mut all_headers = BTreeSet::from([Vec::new()]);
        for manager in managers.iter().flatten() {
            if let RouteSource::Scoped(model) = &manager.routes {
                all_headers.extend(model.scopes.iter().map(|scope| model.headers_for(scope)));
            }
        }
        for headers in all_headers {
            let add = |request: HttpRequest, (name, value): &(String, String)| {
                request.with_header(name, value).ok()
            };
            let Some(request) = headers.iter().try_fold(connection.clone(), add) else {
                self.gap("the search has found no request for a scope".to_owned());
                continue;
            };
            let tables = [0, 1].map(|at| table_for(self.sides[at], managers[at]?, &request));
            let scopes = managers.map(|manager| scope_for(manager?, &request));
            let surroundings = [0, 1].map(|at| {
                let is_on_demand = scopes[at].is_some_and(|scope| scope.is_on_demand);
                (surroundings[at], is_on_demand)
            });
            for scope in scopes.into_iter().flatten() {
                self.note_use_of(&scope.place);
            }
            let identities = tables.map(|table| table.map(std::ptr::from_ref));
            let key = digest(&(identities, surroundings, request.port(), request.is_tls));
            if self.budget.spend(1_000) && self.compared.insert(key) {
                tables
                    .into_iter()
                    .flatten()
                    .for_each(|table| self.note_use_of_table(table));
                self.compare_tables(
                    &request,
                    managers,
                    tables,
                    surroundings[0] == surroundings[1],
                );
            }
        }
    }

    fn note_use_of_table(&mut self, table: &RouteTable) {
        if !self.used_tables.insert(digest(&std::ptr::from_ref(table))) {
            return;
        }
        self.note_use_of(&table.place);
        if table.config.vhds.is_some() {
            for host in &table.hosts {
                self.note_use_of(&host.place);
            }
        }
    }

    fn note_use_of(&mut self, place: &FieldPlace) {
        self.note_use(TypeUrl::from(place.type_url.as_str()), &place.name);
    }

    fn compare_tables(
        &mut self,
        base: &HttpRequest,
        managers: [Option<&ManagerModel>; 2],
        tables: [Option<&RouteTable>; 2],
        is_same_above: bool,
    ) {
        let [old, new] = tables.map(|side| side.map(|table| &table.config));
        let is_same_above = is_same_above && old == new;
        let [old, new] = [0, 1].map(|at| {
            let config = &tables[at]?.config;
            Some((
                &managers[at]?.intake,
                config.ignore_port_in_host_matching,
                config.ignore_path_parameters_in_path_matching,
            ))
        });
        let reads_differently = old.zip(new).is_some_and(|(old, new)| old != new);
        let filters = managers
            .iter()
            .flatten()
            .flat_map(|manager| &manager.filters);
        let filter_paths: Vec<_> = filters.flat_map(ChainedFilter::paths).collect();
        let differing_before = self.differing_probes;
        let mut seen = HashSet::new();
        let examples = if is_same_above {
            self.examples_of_changed_hosts(base.port(), managers, tables)
        } else {
            domain_examples(base.port(), tables)
        };
        for authority in authorities(base, examples, reads_differently) {
            if !self.budget.spend(500) {
                return;
            }
            let positions = host_positions(&authority, base.port(), managers, tables);
            let Ok(request) = base.clone().with_header("host", &authority) else {
                continue;
            };
            if seen.insert(positions) {
                let hosts = [0, 1].map(|at| Some(&tables[at]?.hosts[positions[at]?]));
                self.note_change_of_layout(tables, hosts);
                // An equal host can stop reaching the proxies, for example if it is now sent on demand.
                let [old_origin, new_origin] = hosts.map(|side| side.map(|host| host.origin));
                self.compare_hosts(&HostPair {
                    request,
                    hosts,
                    is_same_above: is_same_above && old_origin == new_origin,
                    reads_differently,
                    filter_paths: &filter_paths,
                });
            }
        }
        // A filter can see the other spelling, even if each route treats it as before.
        if reads_differently && self.differing_probes == differing_before {
            let port = base.port();
            self.gap(format!(
                "port {port} reads paths, hosts or headers differently, and the search has found no request that shows it"
            ));
        }
    }

    /// The route configuration and a host from VHDS arrive in separate responses. So if a domain moves between the two, a running Envoy has
    /// it twice or not at all in between, although both configurations treat its requests alike.
    fn note_change_of_layout(
        &mut self,
        tables: [Option<&RouteTable>; 2],
        hosts: [Option<&HostRoutes>; 2],
    ) {
        let ([Some(old_table), Some(new_table)], [Some(old), Some(new)]) = (tables, hosts) else {
            return;
        };
        let was_inline = old.origin == HostOrigin::Inline;
        let is_inline = new.origin == HostOrigin::Inline;
        let routes = &new_table.place.name;
        if was_inline == is_inline || old_table.place.name != *routes {
            return;
        }
        let old_domains: HashSet<_> = old
            .domains
            .iter()
            .map(|domain| domain.to_ascii_lowercase())
            .collect();
        if new
            .domains
            .iter()
            .any(|domain| old_domains.contains(&domain.to_ascii_lowercase()))
        {
            self.gap(format!(
                "a domain moves between VHDS and the inline hosts of {routes}, so a running Envoy can lose it; give the route configuration a new name in this change"
            ));
        }
    }

    /// Chains with filters of their own can share a large route configuration. Only the first one reads its unchanged virtual hosts.
    fn examples_of_changed_hosts(
        &mut self,
        port: u16,
        managers: [Option<&ManagerModel>; 2],
        tables: [Option<&RouteTable>; 2],
    ) -> DomainExamples {
        let identities = tables.map(|table| table.map(std::ptr::from_ref));
        let intakes = managers.map(|side| side.map(|manager| &manager.intake));
        let key = digest(&(identities, intakes, port));
        if let Some(known) = self.changed_domains.get(&key) {
            return known.clone();
        }
        let mut verdicts = HashMap::new();
        let mut is_changed = |authority: &String| {
            if !self.budget.spend(500) {
                return false;
            }
            let positions = host_positions(authority, port, managers, tables);
            *verdicts.entry(positions).or_insert_with(|| {
                let hosts = [0, 1].map(|at| Some(&tables[at]?.hosts[positions[at]?]));
                let routes: usize = hosts.iter().flatten().map(|host| host.route_count).sum();
                self.budget.spend(routes * 100);
                !self.is_unchanged_host(hosts)
            })
        };
        let mut examples = domain_examples(port, tables);
        examples.single.retain(&mut is_changed);
        examples.crossed.retain(is_changed);
        self.changed_domains.insert(key, examples.clone());
        examples
    }
}

/// The virtual host that an authority meets on each side.
fn host_positions(
    authority: &str,
    port: u16,
    managers: [Option<&ManagerModel>; 2],
    tables: [Option<&RouteTable>; 2],
) -> [Option<usize>; 2] {
    [0, 1].map(|at| {
        let normalized = managers[at]?.intake.authority(authority, port);
        Some(tables[at]?.find(&normalized)?.0)
    })
}

fn table_for<'a>(
    side: &'a Evaluator,
    manager: &'a ManagerModel,
    request: &HttpRequest,
) -> Option<&'a RouteTable> {
    match &manager.routes {
        RouteSource::Scoped(_) => side.table(&scope_for(manager, request)?.routes),
        source => side.table(source),
    }
}

fn scope_for<'a>(manager: &'a ManagerModel, request: &HttpRequest) -> Option<&'a RouteScope> {
    let RouteSource::Scoped(scopes) = &manager.routes else {
        return None;
    };
    scopes.find(&manager.intake.prepare(request).ok()?).ok()?
}

fn domain_examples(port: u16, tables: [Option<&RouteTable>; 2]) -> DomainExamples {
    let domains = tables
        .iter()
        .flatten()
        .flat_map(|table| &table.hosts)
        .flat_map(|host| &host.domains);
    let (wildcards, exact): (BTreeSet<_>, BTreeSet<_>) = domains
        .filter(|domain| *domain != "*")
        .partition(|domain| domain.contains('*'));
    let example = |domain: &&String| match domain.strip_suffix(":*") {
        Some(name) => format!("{name}:{port}"),
        None => domain.replace('*', "other"),
    };
    let single = exact.iter().chain(&wildcards).map(example).collect();
    let mut crossed = Vec::new();
    let suffixes = || {
        wildcards
            .iter()
            .filter_map(|wildcard| wildcard.strip_prefix('*'))
            .take(MAX_CROSSED)
    };
    for prefix in wildcards
        .iter()
        .filter_map(|wildcard| wildcard.strip_suffix('*'))
        .take(MAX_CROSSED)
    {
        crossed.extend(suffixes().map(|suffix| format!("{prefix}other{suffix}")));
    }
    DomainExamples { single, crossed }
}

/// The examples, and the authorities that no domain names.
fn authorities(base: &HttpRequest, examples: DomainExamples, with_spellings: bool) -> Vec<String> {
    let mut all = examples.single;
    all.extend([base.host.clone(), OTHER_NAME.to_owned()]);
    all.extend(examples.crossed);
    if with_spellings {
        let port = base.port();
        let other = port.wrapping_add(1).max(1);
        let spellings = all.iter().flat_map(|domain| {
            [
                format!("{domain}:{port}"),
                format!("{domain}:{other}"),
                format!("{domain}."),
            ]
        });
        all.extend(spellings.collect::<Vec<_>>());
    }
    all
}
