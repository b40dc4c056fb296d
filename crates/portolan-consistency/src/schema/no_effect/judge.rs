//! The rules that compare a setting with its partners. Each is silent if a partner is unknown.
//!
//! A *partner* is a part of another resource that decides whether the setting works; the parent module has an example. A false finding
//! teaches users to turn the rules off, so each doubt, such as an *open* list that can have further entries, yields `None`.
//!
//! A rule must record each partner that it reads in `partners`. Otherwise its verdict outlives a change of that partner.

use std::collections::BTreeMap;
use std::sync::Arc;

use portolan_core::internal::RouteFields;
use portolan_core::internal::text::cut_chars;
use portolan_core::well_known::{CLUSTER, EXTENSION_CONFIG, LISTENER, ROUTE, VIRTUAL_HOST};
use portolan_core::{Name, Resource, Snapshot};

use super::address_ranges::RemoteAddress;
use super::domains::HostMatching;
use super::fault::{Fault, MAX_NAME, closest, similar};
use super::filters::{Filter, Filters};
use super::intake::Intake;
use super::omissions::{Need, Omission};
use super::partners::Partner;
use super::reselection::{Switch, omitted_access_filter, route_on_identity_header, still_skipped};
use super::summary::{Condition, Override, Part, RouteSource, Setting, host_matching, switches};
use super::targets::Targets;
use super::{NoEffectSearch, clusters, members, served};
use crate::Checks;
use crate::schema::structure::Body;

/// Judges the settings of one resource.
pub(super) struct Judge<'a> {
    pub(super) resource: &'a Resource,
    pub(super) snapshot: &'a Snapshot,
    pub(super) checks: &'a Checks,
    /// It lacks the summary of `resource`.
    pub(super) search: &'a NoEffectSearch,
    /// Each partner that was looked up, also if it is absent. The verdict holds until one of them changes.
    pub(super) partners: Vec<Partner>,
    /// Those of the resource's hosts, by the name of their filter. Read on demand, because that reads the whole resource.
    pub(super) needs: BTreeMap<String, Need>,
}

/// The listeners and the route configuration around a setting.
#[derive(Clone, Copy)]
struct Surroundings<'a> {
    filters: &'a Filters,
    intake: Intake,
    matching: HostMatching,
    /// Those of the managers that apply the setting, if it is an RBAC rule.
    remote_addresses: &'a [RemoteAddress],
    /// The overrides of the route configuration, by the name of their filter.
    switches: &'a BTreeMap<String, Switch>,
}

impl<'a> Judge<'a> {
    /// Returns each fault with the path to its field.
    pub(super) fn faults(&mut self, parts: &[Part]) -> Vec<(String, Fault)> {
        let (shared_filters, shared_intake) = self.listeners(parts);
        let matching = self.host_matching(parts);
        let shared_addresses = self.remote_addresses(parts);
        let shared_addresses = shared_addresses.as_slice();
        let switches = self.switches(parts);
        let mut faults = Vec::new();
        for part in parts {
            for setting in &part.summary.settings {
                // A setting inside a connection manager is read only by that one. Any other is shared by all listeners of its routes.
                let own = setting
                    .manager
                    .map(|at| &part.summary.managers[at].pipeline);
                let around = Surroundings {
                    filters: own.map_or(&shared_filters, |own| &own.filters),
                    intake: own.map_or(shared_intake, |own| Intake::of([own])),
                    matching,
                    remote_addresses: own
                        .map_or(shared_addresses, |own| own.remote_address.as_slice()),
                    switches: &switches,
                };
                let Some(fault) = self.fault(&setting.condition, around) else {
                    continue;
                };
                faults.push((part.path_of(setting), fault.in_host(&setting.host)));
            }
        }
        faults
    }

    /// The sum of all listeners that use the resource as routes. A setting is there on purpose if one of them reads it.
    fn listeners(&mut self, parts: &[Part]) -> (Filters, Intake) {
        let type_url = self.resource.type_url();
        if [LISTENER, CLUSTER].contains(type_url) || self.checks.has_external(&LISTENER) {
            return (Filters::UNKNOWN, Intake::UNKNOWN);
        }
        let mut pipelines = Vec::new();
        for source in sources_of(self.resource) {
            pipelines.extend(self.search.managers.pipelines_for(&source));
            self.partners.push(Partner::ManagersOf(source));
        }
        let mut intake = Intake::of(pipelines.iter().copied());
        intake.may_rewrite |= parts.iter().any(|part| part.summary.filters.may_rewrite());
        if pipelines.is_empty() {
            return (Filters::UNKNOWN, intake);
        }
        let mut lists = Vec::from_iter(pipelines.iter().map(|pipeline| &pipeline.filters));
        lists.extend(parts.iter().map(|part| &part.summary.filters));
        let mut known = Vec::from_iter(lists.iter().flat_map(|list| &list.known));
        known.sort();
        known.dedup();
        // The route configuration of a host from VHDS can give further filters to a composite one.
        let may_inherit =
            *type_url == VIRTUAL_HOST && known.iter().any(|filter| filter.delegates());
        intake.may_rewrite |= may_inherit;
        let filters = Filters {
            is_open: may_inherit || lists.iter().any(|list| list.is_open),
            known: known.into_iter().cloned().collect(),
        };
        (filters, intake)
    }

    /// That of the resource itself, or that of the route configuration of a host from VHDS.
    fn host_matching(&mut self, parts: &[Part]) -> HostMatching {
        let mut matching = host_matching(parts);
        let mut settings = parts.iter().flat_map(|part| &part.summary.settings);
        let is_odd_domain = |setting: &Setting| matches!(setting.condition, Condition::Domain(_));
        if *self.resource.type_url() != VIRTUAL_HOST || !settings.any(is_odd_domain) {
            return matching;
        }
        for source in sources_of(self.resource) {
            let RouteSource::Named(name) = source else {
                continue;
            };
            if let Some(table) = self.search.resources.get(&(ROUTE, name.clone())) {
                matching = matching.or(host_matching(&table.parts));
            }
            self.partners.push(Partner::HostMatchingOf(name));
        }
        matching
    }

    /// Those of the known listeners that apply the resource's address ranges. A range must fit each of them.
    fn remote_addresses(&mut self, parts: &[Part]) -> Vec<RemoteAddress> {
        let mut settings = parts.iter().flat_map(|part| &part.summary.settings);
        if !settings.any(|setting| matches!(setting.condition, Condition::AddressRange(_))) {
            return Vec::new();
        }
        // A discovered filter applies its ranges in each manager that requests it. Routes need an RBAC filter to read their overrides.
        let is_filter = *self.resource.type_url() == EXTENSION_CONFIG;
        let sources = if is_filter {
            let names = self.resource.aliases().iter().chain([self.resource.name()]);
            names.cloned().map(RouteSource::Filter).collect()
        } else if [LISTENER, CLUSTER].contains(self.resource.type_url()) {
            Vec::new()
        } else {
            sources_of(self.resource)
        };
        let mut addresses = Vec::new();
        for source in sources {
            for pipeline in self.search.managers.pipelines_for(&source) {
                if is_filter || pipeline.filters.may_have_rbac() {
                    addresses.extend(pipeline.remote_address);
                }
            }
            self.partners.push(Partner::ManagersOf(source));
        }
        addresses.sort();
        addresses.dedup();
        addresses
    }

    /// Those of the resource itself, or those of the route configuration of a host from VHDS.
    fn switches(&mut self, parts: &[Part]) -> BTreeMap<String, Switch> {
        let mut found = BTreeMap::from_iter(switches(parts).cloned());
        let mut settings = parts.iter().flat_map(|part| &part.summary.settings);
        let is_override = |setting: &Setting| {
            matches!(
                setting.condition,
                Condition::NamedFilter(_) | Condition::OmittedFilter(_)
            )
        };
        if *self.resource.type_url() != VIRTUAL_HOST || !settings.any(is_override) {
            return found;
        }
        for source in sources_of(self.resource) {
            let RouteSource::Named(name) = source else {
                continue;
            };
            if let Some(routes) = self.search.resources.get(&(ROUTE, name.clone())) {
                found.extend(switches(&routes.parts).cloned());
            }
            self.partners.push(Partner::SwitchesOf(name));
        }
        found
    }

    fn fault(&mut self, condition: &Condition, around: Surroundings<'_>) -> Option<Fault> {
        let Surroundings {
            filters,
            intake,
            matching,
            remote_addresses,
            switches,
        } = around;
        match condition {
            Condition::Never(fault) => Some(fault.clone()),
            Condition::NeverInEnvoy(fault) if !intake.is_only_grpc() => Some(fault.clone()),
            Condition::RewritingFilter(fault) if intake.matches_requests_as_sent() => {
                Some(fault.clone())
            }
            Condition::NeverInEnvoy(_) | Condition::RewritingFilter(_) => None,
            Condition::Domain(domain) => domain.fault(domain.matching.unwrap_or(matching), intake),
            Condition::NamedFilter(entry) if filters.may_have_name(&entry.key) => {
                let fault = self.override_of_other_filter(entry, filters);
                fault.or_else(|| access_filter_left_off(entry, filters, switches))
            }
            Condition::AddressRange(range) => {
                let mut addresses = remote_addresses.iter();
                addresses.find_map(|address| range.fault(*address))
            }
            Condition::OmittedFilter(omission) => self.omitted_filter(omission, around),
            Condition::MatchedHeader { name, set_by } => {
                // The route matches a header that a filter sets, and no later filter selects the route again.
                let mut known = filters.known.iter().filter(|_| !filters.is_open);
                let filter = known.find(|filter| {
                    let sets_header =
                        filter.late_headers.contains(name) || set_by.as_ref() == Some(&filter.name);
                    sets_header && !filter.precedes_reselection
                })?;
                Some(route_on_identity_header(name, &filter.name))
            }
            Condition::NamedFilter(entry) => self.override_without_filter(entry, filters),
            // The comment of `VirtualHost.cors` and the page of the rate limit filter name the readers of these two fields.
            Condition::CorsFilter if lack_all(filters, &["cors"]) => Some(Fault::new(
                "no listener of these routes has the CORS filter, so responses get no CORS headers",
                "add envoy.filters.http.cors to http_filters",
            )),
            Condition::RateLimitFilter if lack_all(filters, &["ratelimit", "local_ratelimit"]) => {
                Some(Fault::new(
                    "no listener of these routes has a rate limit filter, so no request is limited",
                    "add envoy.filters.http.ratelimit to http_filters, or envoy.filters.http.local_ratelimit with a token_bucket and descriptors",
                ))
            }
            Condition::CorsFilter | Condition::RateLimitFilter => None,
            Condition::JwtRequirement {
                filter,
                requirement,
            } => unknown_requirement(filter, requirement, filters),
            Condition::MemberWithoutFilters(name) => {
                members::skipped_filter(self.resource, self.cluster(name)?)
            }
            Condition::Http2Cluster(name) => self.grpc_without_http2(name),
            Condition::HashingCluster(names) => self.hash_without_balancer(names),
            Condition::ClusterWithoutHash(names) => self.balancer_without_hash(names),
        }
    }

    fn omitted_filter(&mut self, omission: &Omission, around: Surroundings<'_>) -> Option<Fault> {
        let resource = self.resource;
        let key = &omission.key;
        omission.fault(around.filters, around.switches, || {
            // The other hosts from VHDS are unknown.
            if *resource.type_url() != ROUTE {
                return Need::default();
            }
            let known = self.needs.entry(key.clone());
            *known.or_insert_with(|| {
                Need::of_hosts(RouteFields::of(resource).hosts().map(Body::new), key)
            })
        })
    }

    /// A filter looks up its override by its own `name`, see `Route.typed_per_filter_config`.
    fn override_without_filter(&mut self, entry: &Override, filters: &Filters) -> Option<Fault> {
        if entry.is_optional {
            return None;
        }
        let has_same_type =
            |filter: &&Filter| entry.package.is_some() && filter.package == entry.package;
        let of_same_type = filters.known.iter().filter(has_same_type);
        // An absent filter is as good as a disabled one.
        if entry.only_disables && of_same_type.clone().next().is_none() {
            return None;
        }
        let targets = self.targets(entry);
        // An unknown cluster can have an upstream filter with this name. But an access rule beside a filter of its type means that one.
        let misses_access_filter = entry.restricts && of_same_type.clone().next().is_some();
        if targets.is_open && !misses_access_filter {
            return None;
        }
        for name in &targets.clusters {
            if clusters::upstream_filters(self.cluster(name)?).may_have_name(&entry.key) {
                return None;
            }
        }
        // The key for a wrapped filter can be the name of its wrapper, so the type alone does not show the right one.
        let has_wrappers = filters.known.iter().any(Filter::delegates);
        let meant = if entry.package.is_some() && !has_wrappers {
            closest(&entry.key, of_same_type.map(|filter| &*filter.name))
        } else {
            similar(&entry.key, filters.known.iter().map(|filter| &*filter.name))
        };
        let fault = Fault::new(
            "no HTTP filter of these routes has this name, so Envoy ignores the override",
            "use the name that the filter has in http_filters, or add the filter; if it comes later, wrap the override in a FilterConfig with is_optional",
        );
        let only_turns_on = entry.package.is_none();
        let leaves_rule_off =
            only_turns_on && meant.is_some_and(|name| filters.has_disabled_access_filter(name));
        Some(
            fault
                .with_suggestion(meant)
                .admitting_if(entry.restricts || leaves_rule_off),
        )
    }

    /// A filter ignores an override under its name that has the type of another filter.
    fn override_of_other_filter(&mut self, entry: &Override, filters: &Filters) -> Option<Fault> {
        let package = entry.package?;
        let may_read = |filter: &Filter| {
            filter.name == entry.key
                && (filter.delegates() || filter.package.is_none_or(|own| own == package))
        };
        if entry.is_disabled || filters.is_open || filters.known.iter().any(may_read) {
            return None;
        }
        // An upstream filter of a cluster can read the override too.
        for name in &self.targets(entry).clusters {
            let upstream = self.cluster(name).map(clusters::upstream_filters);
            if upstream.is_some_and(|upstream| upstream.known.iter().any(may_read)) {
                return None;
            }
        }
        let named = filters
            .known
            .iter()
            .find(|filter| filter.name == entry.key)?
            .package?;
        let mut says = format!(
            "names a filter of the type {named}, but is an override for {package}, so Envoy ignores it"
        );
        if package == "jwt_authn" && !entry.only_disables {
            says += ", and it requires no token";
        }
        let of_same_type = filters
            .known
            .iter()
            .filter(|filter| filter.package == Some(package));
        let meant = closest(&entry.key, of_same_type.map(|filter| &*filter.name));
        let remedy = "use the name of the filter that has the override's type as the key";
        let fault = Fault::new(says, remedy).with_suggestion(meant);
        Some(fault.admitting_if(entry.restricts && !entry.is_optional))
    }

    fn targets(&self, entry: &Override) -> Arc<Targets> {
        match &entry.targets {
            Some(targets) => Arc::clone(targets),
            None => Arc::new(Targets::of_routes(&RouteFields::of(self.resource))),
        }
    }

    /// `envoy_grpc` uses the connections of the cluster, and gRPC needs HTTP/2, see "gRPC services" in Envoy's overview.
    fn grpc_without_http2(&mut self, name: &Name) -> Option<Fault> {
        if !clusters::breaks_grpc(self.cluster(name)?) {
            return None;
        }
        let fault = Fault::new(
            "this cluster uses HTTP/1 for Envoy's gRPC calls, so each call fails: requests are denied, or lack their limits, logs or traces",
            "give the cluster HttpProtocolOptions with `explicit_http_config: {http2_protocol_options: {}}`, as the builder's with_http2 does",
        );
        Some(fault.with_value(name))
    }

    /// Only a hashing load balancer reads the hash, see `RouteAction.hash_policy`.
    fn hash_without_balancer(&mut self, names: &[Name]) -> Option<Fault> {
        for name in names {
            if !clusters::ignores_hashes(self.cluster(name)?) {
                return None;
            }
        }
        let first = cut_chars(names.first()?, MAX_NAME);
        let others = if names.len() > 1 {
            ", like the route's other clusters"
        } else {
            ""
        };
        Some(Fault::new(
            format!(
                "Cluster {first:?} balances without a hash{others}, so requests do not stick to an endpoint"
            ),
            "set the load balancing policy of the cluster to RING_HASH or MAGLEV",
        ))
    }

    /// Without a hash, a ring and Maglev choose at random, see `TcpProxy.hash_policy`. A route with a hash explains the cluster's policy.
    fn balancer_without_hash(&mut self, names: &[Name]) -> Option<Fault> {
        if self.checks.has_external(&LISTENER) || self.checks.has_external(&ROUTE) {
            return None;
        }
        for name in names {
            if !clusters::needs_hashes(self.cluster(name)?) {
                return None;
            }
            self.partners.push(Partner::HashesFor(name.clone()));
            if self.search.hashed.has(name) {
                return None;
            }
        }
        let first = cut_chars(names.first()?, MAX_NAME);
        Some(Fault::new(
            format!(
                "is not set, so Cluster {first:?} gets no hash for its ring or Maglev, and connections do not stick to an endpoint"
            ),
            "give the TCP proxy `hash_policy: [{source_ip: {}}]`",
        ))
    }

    fn cluster(&mut self, name: &Name) -> Option<&'a Resource> {
        self.partners.push(Partner::Cluster(name.clone()));
        served(self.snapshot, self.checks, &CLUSTER, name)
    }
}

/// The sources by which a connection manager can reach a resource with routes.
fn sources_of(resource: &Resource) -> Vec<RouteSource> {
    let mut sources = vec![RouteSource::Any];
    for name in resource.aliases().iter().chain([resource.name()]) {
        if *resource.type_url() == ROUTE {
            sources.push(RouteSource::Named(name.clone()));
        } else if *resource.type_url() == VIRTUAL_HOST {
            // The name is `configuration/host`, and both parts can contain slashes.
            for (at, _) in name.match_indices('/') {
                sources.push(RouteSource::Named(name.as_str()[..at].into()));
            }
        }
    }
    sources
}

/// For an override that enables an access filter, but not for each request.
fn access_filter_left_off(
    entry: &Override,
    filters: &Filters,
    switches: &BTreeMap<String, Switch>,
) -> Option<Fault> {
    let only_turns_on = entry.package.is_none();
    if !entry.restricts && !only_turns_on {
        return None;
    }
    let inherited = entry
        .inherited
        .or_else(|| switches.get(&entry.key).copied());
    filters.access_filters(&entry.key).find_map(|filter| {
        // Envoy decides on the request's first route whether it creates the filter, and that route can have the inherited setting.
        let is_omitted = match inherited {
            Some(Switch::Skipped) if only_turns_on => return Some(still_skipped()),
            Some(switch) => switch == Switch::Omitted,
            None => filter.is_disabled,
        };
        let reselecting = filter.runs_after.as_ref().filter(|_| is_omitted)?;
        Some(omitted_access_filter(
            reselecting,
            entry.always_starts_elsewhere,
        ))
    })
}

/// Whether no filter has one of these packages. The filter of a third party can read any field of a route.
fn lack_all(filters: &Filters, packages: &[&str]) -> bool {
    let is_other = |filter: &Filter| filter.package.is_some_and(|own| !packages.contains(&own));
    !filters.is_open && filters.known.iter().all(is_other)
}

/// Envoy looks the name up only when a request arrives, see `PerRouteConfig.requirement_name`.
fn unknown_requirement(filter_name: &str, requirement: &str, filters: &Filters) -> Option<Fault> {
    // An override without a filter has a finding of its own.
    if filters.is_open || !filters.may_have_name(filter_name) {
        return None;
    }
    let mut maps = Vec::new();
    for filter in filters
        .known
        .iter()
        .filter(|filter| filter.name == filter_name)
    {
        let keys = filter.requirements.as_ref()?;
        if keys.contains(requirement) {
            return None;
        }
        maps.push(&**keys);
    }
    let fault = Fault::new(
        "is not in the requirement_map of the JWT filter, so Envoy denies each request with 403",
        "use a key of requirement_map, or add the requirement there",
    );
    let meant = similar(requirement, maps.into_iter().flatten().map(String::as_str));
    Some(fault.with_value(requirement).with_suggestion(meant))
}
