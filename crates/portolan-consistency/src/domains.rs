//! Compares the domains of the virtual hosts that VHDS always sends, with each other and with the inline hosts of their route configuration.
//!
//! For example, `routes/shop` has `shop.example`, and a change adds `routes/blog` with the same domain. A running Envoy NACKs the new
//! host, but a starting one gives the domain to the host that it reads first. The index finds the two *claimants* of the domain. The
//! served snapshot shows that `routes/blog` is the newcomer, so the error is at this host.
//!
//! Hosts on demand are exempt, because no proxy may ever request both. The validator compares the domains within one resource.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use portolan_core::internal::RouteFields;
use portolan_core::internal::field_numbers::{route_configuration, virtual_host};
use portolan_core::internal::protobuf::repeated;
use portolan_core::well_known::{ROUTE, VIRTUAL_HOST};
use portolan_core::{Name, Resource, Snapshot, TypeUrl};

use crate::change::EntryChange;
use crate::finding::FindingKey;
use crate::report::Store;
use crate::{Finding, FindingKind, Policy, Severity};

/// Decides which duplicates are errors.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Baseline<'a> {
    /// The snapshot is checked by itself, and each duplicate is an error.
    None,
    /// A server has no earlier snapshot, or cannot hold a single host. A denial would affect all hosts, so each duplicate is a warning.
    Unknown,
    /// The snapshot replaces this one, and only the duplicates that it introduces are errors.
    Served(&'a Snapshot),
}

/// The claims in the previously checked snapshot. All domains are in lower case.
#[derive(Debug, Default)]
pub(crate) struct DomainIndex {
    /// By the name of the route configuration. Only one with a claim from VHDS has an entry, so the others are never read.
    by_routes: BTreeMap<String, DomainOwners>,
    /// Exactly the domains with several claimants, by route configuration. No set is empty.
    duplicates: BTreeMap<String, BTreeSet<String>>,
    /// The findings that the store has for `duplicates`.
    reported: Vec<FindingKey>,
}

/// The claims in one route configuration.
#[derive(Debug)]
struct DomainOwners {
    /// Empty unless the route configuration has `vhds`.
    inline: BTreeMap<String, Claimant>,
    /// Each domain with the name of a host from VHDS, and its position in this host.
    discovered: BTreeMap<(String, Name), usize>,
}

/// The place of a domain.
#[derive(Clone, Debug)]
struct Claimant {
    type_url: TypeUrl,
    resource: Name,
    host: Name,
    path: String,
}

impl DomainIndex {
    /// Reads the changed hosts and route configurations.
    pub(crate) fn update(&mut self, changes: &[EntryChange], next: &Snapshot) {
        let mut touched = BTreeMap::<&str, Vec<String>>::new();
        for change in changes.iter().filter(|change| change.type_url == ROUTE) {
            if let Some(claims) = self.by_routes.get_mut(change.name.as_str()) {
                let former = std::mem::replace(&mut claims.inline, rivals(change.new.as_ref()));
                let domains = former.into_keys().chain(claims.inline.keys().cloned());
                touched.insert(change.name.as_str(), domains.collect());
            }
        }
        for change in changes {
            if change.type_url != VIRTUAL_HOST {
                continue;
            }
            // VHDS names a host `configuration/host`.
            let Some((routes, _)) = change.name.rsplit_once('/') else {
                continue;
            };
            let old = change.old.as_ref().map(claimed_by).unwrap_or_default();
            let new = change.new.as_ref().map(claimed_by).unwrap_or_default();
            if old == new {
                continue;
            }
            let claims = self
                .by_routes
                .entry(routes.to_owned())
                .or_insert_with(|| DomainOwners {
                    inline: rivals(next.lookup(&ROUTE, routes).present()),
                    discovered: BTreeMap::new(),
                });
            let domains = touched.entry(routes).or_default();
            domains.extend(old.iter().chain(&new).cloned());
            for domain in old {
                claims.discovered.remove(&(domain, change.name.clone()));
            }
            for (at, domain) in new.into_iter().enumerate() {
                claims.discovered.insert((domain, change.name.clone()), at);
            }
        }
        for (routes, domains) in touched {
            self.count_claimants(routes, domains);
        }
    }

    fn count_claimants(&mut self, routes: &str, domains: Vec<String>) {
        let claims = &self.by_routes[routes];
        let mut duplicates = self.duplicates.remove(routes).unwrap_or_default();
        for domain in domains {
            let has_several = claims.claimants(&domain).nth(1).is_some();
            if has_several {
                duplicates.insert(domain);
            } else {
                duplicates.remove(&domain);
            }
        }
        if !duplicates.is_empty() {
            self.duplicates.insert(routes.to_owned(), duplicates);
        }
        if claims.discovered.is_empty() {
            self.by_routes.remove(routes);
        }
    }

    /// Replaces the findings of all duplicates, because the baseline can differ from that of the previous check.
    pub(crate) fn report(&mut self, baseline: Baseline<'_>, for_errors: Policy, store: &mut Store) {
        for key in self.reported.drain(..) {
            store.remove(&key);
        }
        for (routes, domains) in &self.duplicates {
            for mut finding in self.by_routes[routes].findings(routes, domains, baseline) {
                if finding.severity == Severity::Error {
                    finding.policy = for_errors;
                }
                self.reported.push(finding.key.clone());
                store.put(finding);
            }
        }
    }
}

impl DomainOwners {
    /// The inline host is first, and the others follow by name.
    fn claimants<'a>(&'a self, domain: &'a str) -> impl Iterator<Item = Claimant> + 'a {
        let from_domain = self.discovered.range((domain.to_owned(), Name::from(""))..);
        let discovered = from_domain
            .take_while(move |((other, _), _)| other == domain)
            .map(|((_, host), at)| Claimant {
                type_url: VIRTUAL_HOST,
                resource: host.clone(),
                host: host.clone(),
                path: format!("domains[{at}]"),
            });
        self.inline
            .get(domain)
            .cloned()
            .into_iter()
            .chain(discovered)
    }

    fn findings(
        &self,
        routes: &str,
        domains: &BTreeSet<String>,
        baseline: Baseline<'_>,
    ) -> Vec<Finding> {
        let severity = match baseline {
            Baseline::None => Severity::Error,
            Baseline::Unknown => Severity::Warning,
            Baseline::Served(served) => return self.findings_of_change(routes, domains, served),
        };
        let mut findings = Vec::new();
        for domain in domains {
            let mut claimants = self.claimants(domain);
            if let Some(first) = claimants.next() {
                findings.extend(claimants.map(|later| later.finding(domain, &first, severity)));
            }
        }
        findings
    }

    /// Each error is at a field that the change has edited, so keeping the served version of this place ends the error.
    fn findings_of_change(
        &self,
        routes: &str,
        domains: &BTreeSet<String>,
        served: &Snapshot,
    ) -> Vec<Finding> {
        let served_routes = served.lookup(&ROUTE, routes).present();
        let served_inline = LazyCell::new(|| served_routes.map(inline_claims).unwrap_or_default());
        let lacked_vhds = served_routes.is_some_and(|routes| !has_vhds(routes));
        let had_domain = |claimant: &Claimant, domain: &String| {
            let Some(set) = served.set(&claimant.type_url) else {
                return false;
            };
            if set.is_pending(&claimant.resource) {
                // A store has omitted the resource, so nothing shows that its claim is new.
                return true;
            }
            if claimant.type_url == ROUTE {
                return served_inline.contains_key(domain);
            }
            set.get(&claimant.resource)
                .is_some_and(|host| claimed_by(host).contains(domain))
        };

        let mut findings = Vec::new();
        for domain in domains {
            // An owner had the domain in the served snapshot. Duplicates among owners are already served, so they only warn,
            // unless `vhds` is new.
            let (owners, newcomers): (Vec<_>, Vec<_>) = self
                .claimants(domain)
                .partition(|claimant| had_domain(claimant, domain));
            for newcomer in &newcomers {
                let mut all = owners.iter().chain(&newcomers);
                if let Some(rival) = all.find(|other| other.resource != newcomer.resource) {
                    findings.push(newcomer.finding(domain, rival, Severity::Error));
                }
            }
            let [first, second, ..] = &owners[..] else {
                continue;
            };
            if first.type_url == ROUTE && lacked_vhds {
                // Both hosts had the domain, but only the new field brings them together.
                let mut finding = first.finding(domain, second, Severity::Error);
                "vhds".clone_into(&mut finding.path);
                findings.push(finding);
                continue;
            }
            for later in &owners[1..] {
                findings.push(later.finding(domain, first, Severity::Warning));
            }
        }
        findings
    }
}

impl Claimant {
    fn finding(&self, domain: &str, rival: &Self, severity: Severity) -> Finding {
        let mut says = format!("also a domain of virtual host {:?}", rival.host);
        if severity == Severity::Warning {
            says.push_str("; an Envoy that receives both rejects one of them");
        }
        Finding {
            key: FindingKey {
                type_url: self.type_url.clone(),
                name: self.resource.clone(),
                kind: FindingKind::Structure,
                value: domain.to_owned(),
                target: None,
                nth: FindingKey::SHARED_DOMAIN,
            },
            severity,
            path: self.path.clone(),
            places: None,
            says,
            remedy: Some("remove the domain from one of the virtual hosts"),
            is_duplicate_claim: false,
            policy: Policy::Warn,
        }
    }
}

/// The domains of a host from VHDS. A host on demand claims none.
fn claimed_by(host: &Resource) -> Vec<String> {
    if host.on_demand() {
        return Vec::new();
    }
    domains_of(&host.body()).collect()
}

/// The inline claims that compete with those from VHDS.
fn rivals(routes: Option<&Resource>) -> BTreeMap<String, Claimant> {
    match routes {
        Some(routes) if has_vhds(routes) => inline_claims(routes),
        _ => BTreeMap::new(),
    }
}

fn has_vhds(routes: &Resource) -> bool {
    repeated(RouteFields::of(routes).outer(), route_configuration::VHDS)
        .next()
        .is_some()
}

fn inline_claims(routes: &Resource) -> BTreeMap<String, Claimant> {
    let mut claims = BTreeMap::new();
    for (nth, host) in RouteFields::of(routes).hosts().enumerate() {
        let name = String::from_utf8_lossy(
            repeated(host, virtual_host::NAME)
                .last()
                .unwrap_or_default(),
        );
        for (at, domain) in domains_of(host).enumerate() {
            claims.entry(domain).or_insert_with(|| Claimant {
                type_url: ROUTE,
                resource: routes.name().clone(),
                host: Name::from(&*name),
                path: format!("virtual_hosts[{nth}].domains[{at}]"),
            });
        }
    }
    claims
}

fn domains_of(host: &[u8]) -> impl Iterator<Item = String> {
    repeated(host, virtual_host::DOMAINS)
        .map(|domain| String::from_utf8_lossy(domain).to_ascii_lowercase())
}
