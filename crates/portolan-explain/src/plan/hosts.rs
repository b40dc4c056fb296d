//! The scopes and authorities that can meet different virtual hosts.

use std::collections::{BTreeSet, HashSet};

use super::ImpactSearch;
use super::connections::OTHER_NAME;
use super::routes::HostPair;
use crate::model::digest;
use crate::model::manager::{ManagerModel, RouteSource};
use crate::model::table::RouteTable;
use crate::{Evaluator, HttpRequest};

/// The number of wildcards of each kind that are combined: `api.*` and `*.example` share `api.other.example`.
const MAX_CROSSED: usize = 32;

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
            let identities = tables.map(|table| table.map(std::ptr::from_ref));
            let key = digest(&(identities, surroundings, request.port(), request.is_tls));
            if self.budget.spend(1_000) && self.compared.insert(key) {
                self.compare_tables(
                    &request,
                    managers,
                    tables,
                    surroundings[0] == surroundings[1],
                );
            }
        }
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
        let jwt_rules = filters.flat_map(|filter| filter.work.jwt_rules());
        let jwt_paths: Vec<_> = jwt_rules.map(|rule| &rule.path).collect();
        let mut seen = HashSet::new();
        for authority in authorities(base, tables, reads_differently) {
            if !self.budget.spend(500) {
                return;
            }
            let positions = [0, 1].map(|at| {
                Some(
                    tables[at]?
                        .find(&managers[at]?.intake.authority(&authority, base.port()))?
                        .0,
                )
            });
            let Ok(request) = base.clone().with_header("host", &authority) else {
                continue;
            };
            if seen.insert(positions) {
                self.compare_hosts(&HostPair {
                    request,
                    hosts: [0, 1].map(|at| Some(&tables[at]?.hosts[positions[at]?])),
                    is_same_above,
                    reads_differently,
                    jwt_paths: &jwt_paths,
                });
            }
        }
    }
}

fn table_for<'a>(
    side: &'a Evaluator,
    manager: &'a ManagerModel,
    request: &HttpRequest,
) -> Option<&'a RouteTable> {
    match &manager.routes {
        RouteSource::Scoped(scopes) => side.table(
            &scopes
                .find(&manager.intake.prepare(request).ok()?)
                .ok()??
                .routes,
        ),
        source => side.table(source),
    }
}

/// An example for each domain. Exact names are first, because they make the best witnesses.
fn authorities(
    base: &HttpRequest,
    tables: [Option<&RouteTable>; 2],
    with_spellings: bool,
) -> Vec<String> {
    let domains = tables
        .iter()
        .flatten()
        .flat_map(|table| &table.hosts)
        .flat_map(|host| &host.domains);
    let (wildcards, exact): (BTreeSet<_>, BTreeSet<_>) = domains
        .filter(|domain| *domain != "*")
        .partition(|domain| domain.contains('*'));
    let port = base.port();
    let example = |domain: &&String| match domain.strip_suffix(":*") {
        Some(name) => format!("{name}:{port}"),
        None => domain.replace('*', "other"),
    };
    let mut all: Vec<_> = exact.iter().chain(&wildcards).map(example).collect();
    all.extend([base.host.clone(), OTHER_NAME.to_owned()]);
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
        all.extend(suffixes().map(|suffix| format!("{prefix}other{suffix}")));
    }
    if with_spellings {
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
