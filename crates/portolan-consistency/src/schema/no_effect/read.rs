//! Walks through an encoded resource, and writes its summary. Malformed bytes end a message, because the validator reports them.
//!
//! `location.before` is `None` for the resource itself, which tells a route configuration from RDS from an inline one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_core::Name;
use portolan_core::internal::text::cut_chars;
use portolan_resources::reflect::convert_typed_structs;

use super::access::{self, Effect};
use super::address_ranges::{RemoteAddress, RuleRange, reads_proxy_protocol};
use super::alternatives::Alternatives;
use super::domains::{HostMatching, odd_domains};
use super::fault::MAX_NAME;
use super::fields::{
    action, aggregate, api_listener, assignment, common_tls, composite, discovered_delegate,
    discovery, entry, envoy_grpc, extension, host, http_filter, jwt, jwt_override, jwt_rule,
    listener, manager, network_filter, network_rbac, permission, principal, rbac_override,
    rbac_rules, rds, route, route_match, routes, server_tls, tcp_proxy, weighted, wrapper,
};
use super::filters::{Filters, package_of};
use super::intake::Pipeline;
use super::matches::{Exception, Owner, Unmet, unmet, unmet_in_rbac};
use super::members::members_of;
use super::omissions::{HostNeeds, Need, Omission};
use super::reselection::{
    FirstRoutes, Switch, forwarding_override, matched_headers, needs_reselection,
};
use super::summary::{Condition, Manager, Override, RouteSource, Setting, Summary};
use super::targets::{Targets, selects_by_hash};
use super::{alone, route_settings};
use crate::audience::is_server_name;
use crate::schema::location::Location;
use crate::schema::messages::message_named;
use crate::schema::nested::for_each_nested;
use crate::schema::plan::Message;
use crate::schema::structure::{Body, NamedField};
use crate::schema::walk::MAX_DEPTH;

/// The messages whose `TypedExtensionConfig`s are HTTP filters.
const FILTER_HOLDERS: [&str; 4] = [
    "envoy.extensions.common.matching.v3.ExtensionWithMatcher",
    "envoy.extensions.filters.http.composite.v3.ExecuteFilterAction",
    "envoy.extensions.filters.http.composite.v3.FilterChainConfiguration",
    "envoy.extensions.filters.http.filter_chain.v3.FilterChain",
];

/// `disabled: true`, which is field 1 of each override that has it.
const ONLY_DISABLED: &[u8] = b"\x08\x01";

/// `message` is the full name of the resource's type.
pub(super) fn read(message: &str, bytes: &[u8]) -> Summary {
    let converted = convert_typed_structs(message, bytes);
    let bytes = converted
        .as_ref()
        .map_or(bytes, |converted| &converted.body);
    let mut reader = Reader::default();
    if let Some(plan) = message_named(message) {
        reader.message(plan, Body::new(bytes), &Location::START);
    }
    reader.summary
}

#[derive(Default)]
struct Reader<'a> {
    summary: Summary,
    /// The connection manager and the virtual host around the current message, as in a [`Setting`].
    manager: Option<usize>,
    host: &'a str,
    /// That of the last inline route configuration.
    host_matching: Option<HostMatching>,
    /// Whether the resource is the listener of a gRPC server.
    is_grpc_server: bool,
    /// That of the RBAC condition around the current message.
    effect: Effect,
    /// Those of the message directly above the current one.
    alternatives: Option<Alternatives<'a>>,
    /// Whether the last JWT filter requires a token for the paths that its other rules miss.
    has_default_token: bool,
    /// Whether the resource is a listener that reads the PROXY protocol.
    has_proxy_protocol: bool,
    /// Whether the current message is a part of an address range.
    is_in_range: bool,
    /// The overrides of the messages around the current one, from the outermost to the innermost.
    switches: Vec<(&'a str, Switch)>,
    last_host: LastHost<'a>,
    /// The last inline route configuration, and the need of its hosts by the name of a filter.
    inline_routes: Option<(Body<'a>, BTreeMap<&'a str, Need>)>,
}

#[derive(Default)]
struct LastHost<'a> {
    body: Option<Body<'a>>,
    /// Read on demand, because few hosts need them.
    first_routes: Option<FirstRoutes<'a>>,
    needs: BTreeMap<&'a str, HostNeeds>,
    matched_headers: BTreeSet<&'a str>,
}

impl<'a> Reader<'a> {
    fn message(&mut self, plan: &'static Message, body: Body<'a>, location: &Location<'_>) {
        if location.depth > MAX_DEPTH || is_skipped(plan.name, body) {
            return;
        }
        // The `note_` functions set this state for the nested messages, so the siblings of this message need it restored.
        let outer_manager = self.manager;
        let outer_host = self.host;
        let outer_effect = self.effect;
        let was_in_range = self.is_in_range;
        let outer_switches = self.switches.len();
        self.note_filters(plan.name, body, location);
        self.note_settings(plan.name, body, location);
        self.note_matches(plan.name, body, location);
        self.note_access_rules(plan.name, body, location);
        // A gRPC server treats its chains and its TLS in another way than Envoy.
        let has_other_rules =
            self.is_grpc_server && matches!(plan.name, listener::TYPE | server_tls::TYPE);
        if !has_other_rules {
            for (field, fault) in alone::faults(plan.name, body) {
                self.add(location, &field, Condition::Never(fault));
            }
        }
        for (field, fault) in route_settings::faults(plan.name, body, location) {
            self.add(location, &field, Condition::NeverInEnvoy(fault));
        }
        let alternatives = Alternatives::of(plan.name, body, location);
        for_each_nested(plan, body, location, |plan, body, location| {
            self.alternatives = alternatives;
            self.message(plan, body, location);
        });
        self.manager = outer_manager;
        self.host = outer_host;
        self.effect = outer_effect;
        self.is_in_range = was_in_range;
        self.switches.truncate(outer_switches);
    }

    fn note_filters(&mut self, message: &str, body: Body<'_>, location: &Location<'_>) {
        let (parent, _) = location.field;
        match message {
            listener::TYPE => {
                self.is_grpc_server = is_server_name(body.text(listener::NAME));
                self.has_proxy_protocol = reads_proxy_protocol(body);
            }
            manager::TYPE => {
                // A proxyless client has its own rules for the settings of routes.
                let is_proxyless = parent == api_listener::TYPE;
                let is_grpc = is_proxyless || self.is_grpc_server;
                let remote_address = RemoteAddress::in_manager(body, self.has_proxy_protocol);
                self.manager = Some(self.summary.managers.len());
                self.summary.managers.push(Manager {
                    routes: route_source(body),
                    discovered: Vec::new(),
                    pipeline: Pipeline {
                        filters: if is_proxyless {
                            Filters::UNKNOWN
                        } else {
                            Filters::default()
                        },
                        is_grpc,
                        strips_port: body.number(manager::STRIPS_PORT) != 0,
                        remote_address: (!is_grpc).then_some(remote_address),
                    },
                });
            }
            network_filter::TYPE if may_discover_manager(body) => {
                self.summary.managers.push(Manager {
                    routes: Some(RouteSource::Any),
                    discovered: Vec::new(),
                    pipeline: Pipeline {
                        filters: Filters::UNKNOWN,
                        ..Pipeline::default()
                    },
                })
            }
            http_filter::TYPE => self.filters().add_http_filter(body),
            discovered_delegate::TYPE => {
                let source = body
                    .message(discovered_delegate::DISCOVERY)
                    .unwrap_or(Body::EMPTY);
                self.filters()
                    .add_discovered(body.text(discovered_delegate::NAME), source);
            }
            extension::TYPE if FILTER_HOLDERS.contains(&parent) => {
                self.filters()
                    .add(body.text(extension::NAME), body.any(extension::CONFIG));
            }
            _ => {}
        }
    }

    fn note_access_rules(&mut self, message: &str, body: Body<'a>, location: &Location<'_>) {
        match message {
            network_filter::TYPE if body.has(network_filter::DISCOVERY) => {
                let remote_address = RemoteAddress::in_network_filter(self.has_proxy_protocol);
                self.summary.managers.push(Manager {
                    routes: None,
                    discovered: vec![body.text(network_filter::NAME).into()],
                    pipeline: Pipeline {
                        remote_address: Some(remote_address),
                        ..Pipeline::default()
                    },
                });
            }
            http_filter::TYPE if body.has(http_filter::DISCOVERY) => {
                self.note_discovered(body.text(http_filter::NAME));
            }
            discovered_delegate::TYPE => self.note_discovered(body.text(discovered_delegate::NAME)),
            routes::TYPE if location.before.is_some() => {
                self.inline_routes = Some((body, BTreeMap::new()));
            }
            host::TYPE => {
                self.last_host = LastHost {
                    body: Some(body),
                    ..LastHost::default()
                };
            }
            route::TYPE => {
                for (at, name) in matched_headers(body) {
                    if self.last_host.matched_headers.insert(name) {
                        let outer = self.last_host.body.unwrap_or(Body::EMPTY);
                        let set_by = forwarding_override(body, route::OVERRIDES, name)
                            .or_else(|| forwarding_override(outer, host::OVERRIDES, name));
                        let condition = Condition::MatchedHeader {
                            name: name.to_ascii_lowercase(),
                            set_by: set_by.map(str::to_owned),
                        };
                        self.add(location, &format!("match.headers[{at}].name"), condition);
                    }
                }
            }
            principal::TYPE if !self.is_in_range => self.address_range(body, location),
            _ => {}
        }
    }

    fn note_discovered(&mut self, name: &str) {
        if let Some(at) = self.manager {
            self.summary.managers[at].discovered.push(name.into());
        }
    }

    fn address_range(&mut self, rule: Body<'_>, location: &Location<'_>) {
        let is_inline = self.manager.is_some() && !location.is_inside(rbac_override::TYPE);
        let Some(range) = RuleRange::of(rule, self.effect, is_inline) else {
            return;
        };
        self.is_in_range = true;
        if !self.has_proxy_protocol || !location.is_inside(network_rbac::TYPE) {
            self.add_at(location.path(), Condition::AddressRange(range));
        } else if let Some(fault) = range.fault(RemoteAddress::Forwarded) {
            self.add_at(location.path(), Condition::Never(fault));
        }
    }

    /// Whether each request of a route is first given another route, which inherits the setting for the filter `key`.
    fn always_starts_elsewhere(&mut self, message: &str, rule: Body<'_>, key: &str) -> bool {
        let last = &mut self.last_host;
        let Some(host) = last.body else {
            return false;
        };
        if message != route::TYPE || !needs_reselection(rule) {
            return false;
        }
        let first_routes = last
            .first_routes
            .get_or_insert_with(|| FirstRoutes::of(host));
        first_routes.inherit(key)
    }

    /// For a route or host that omits the filter `key`.
    fn omission(
        &mut self,
        rule: Option<Body<'_>>,
        key: &'a str,
        inherited: Option<Switch>,
    ) -> Condition {
        let last = &mut self.last_host;
        let in_host = rule.zip(last.body).map(|(rule, host)| {
            let needs = last.needs.entry(key);
            needs
                .or_insert_with(|| HostNeeds::of(host, key))
                .seen_from(rule)
        });
        let in_hosts = self.inline_routes.as_mut().map(|(table, needs)| {
            *needs
                .entry(key)
                .or_insert_with(|| Need::of_hosts(table.all(routes::HOSTS), key))
        });
        Condition::OmittedFilter(Omission {
            key: key.to_owned(),
            inherited,
            in_host: in_host.unwrap_or_default(),
            in_hosts,
        })
    }

    fn filters(&mut self) -> &mut Filters {
        match self.manager {
            Some(at) => &mut self.summary.managers[at].pipeline.filters,
            None => &mut self.summary.filters,
        }
    }

    fn note_settings(&mut self, message: &str, body: Body<'a>, location: &Location<'_>) {
        match message {
            routes::TYPE => self.overrides(message, body, routes::OVERRIDES, location),
            route::TYPE => self.overrides(message, body, route::OVERRIDES, location),
            weighted::TYPE => self.overrides(message, body, weighted::OVERRIDES, location),
            host::TYPE => {
                let body = body.indexed();
                if location.before.is_some() {
                    self.host = cut_chars(body.text(host::NAME), MAX_NAME);
                }
                self.overrides(message, body, host::OVERRIDES, location);
                self.note_filter_fields(body, host::CORS, host::RATE_LIMITS, location);
            }
            action::TYPE => {
                let body = body.indexed();
                self.note_filter_fields(body, action::CORS, action::RATE_LIMITS, location);
                self.hash_policy(body, location);
            }
            envoy_grpc::TYPE => {
                let cluster = Name::from(body.text(envoy_grpc::CLUSTER));
                self.add(
                    location,
                    envoy_grpc::CLUSTER.0,
                    Condition::Http2Cluster(cluster),
                );
            }
            aggregate::TYPE | composite::TYPE => {
                for (field, member) in members_of(message, body) {
                    self.add(location, &field, Condition::MemberWithoutFilters(member));
                }
            }
            tcp_proxy::TYPE if !body.has(tcp_proxy::HASH_POLICY) => {
                let condition = Condition::ClusterWithoutHash(Targets::of(message, body).clusters);
                self.add(location, tcp_proxy::HASH_POLICY.0, condition);
            }
            _ => {}
        }
    }

    fn note_matches(&mut self, message: &str, body: Body<'_>, location: &Location<'_>) {
        match message {
            routes::TYPE if location.before.is_none() => {
                self.summary.host_matching = HostMatching::of(body)
            }
            routes::TYPE => self.host_matching = Some(HostMatching::of(body)),
            host::TYPE => {
                for (at, domain) in odd_domains(body, self.host_matching) {
                    self.add(
                        location,
                        &format!("domains[{at}]"),
                        Condition::Domain(domain),
                    );
                }
            }
            route::TYPE => self.conditions(body.message(route::MATCH), Owner::Route, location),
            jwt::TYPE => self.has_default_token = access::requires_token_by_default(body),
            jwt_rule::TYPE => {
                let has_requirement =
                    body.has(jwt_rule::REQUIRES) || body.has(jwt_rule::REQUIREMENT);
                let is_only_guard = access::requires_token(body) && !self.has_default_token;
                let owner = Owner::JwtRule {
                    has_requirement,
                    is_only_guard,
                };
                self.conditions(body.message(jwt_rule::MATCH), owner, location);
            }
            rbac_rules::TYPE => self.effect = Effect::of_rules(body, location.field.1),
            permission::TYPE => {
                self.rbac_test(body, permission::PATH, permission::HEADER, location)
            }
            principal::TYPE => self.rbac_test(body, principal::PATH, principal::HEADER, location),
            _ => {}
        }
    }

    fn conditions(&mut self, conditions: Option<Body<'_>>, owner: Owner, location: &Location<'_>) {
        if let Some(unmet) = conditions.and_then(unmet) {
            self.add_unmet(&unmet.inside("match"), owner, location);
        }
    }

    fn rbac_test(
        &mut self,
        rule: Body<'_>,
        path: NamedField,
        header: NamedField,
        location: &Location<'_>,
    ) {
        if [permission::NOT.0, principal::NOT.0].contains(&location.field.1) {
            self.effect = self.effect.negated();
        }
        if let Some(unmet) = unmet_in_rbac(rule, path, header) {
            let is_redundant = self
                .alternatives
                .is_some_and(|alternatives| alternatives.cover(rule, path, location));
            let refuses = self.effect == Effect::Refuses && !is_redundant;
            self.add_unmet(&unmet, Owner::Rbac { refuses }, location);
        }
    }

    fn add_unmet(&mut self, unmet: &Unmet, owner: Owner, location: &Location<'_>) {
        let fault = unmet.fault(owner);
        // A filter matches once, so only the filters before it matter. The manager has exactly those at this point.
        let is_in_filter = self.manager.is_some()
            && !matches!(owner, Owner::Route)
            && !location.is_inside(rbac_override::TYPE);
        let precedes_scripts = is_in_filter && !self.filters().may_rewrite();
        let condition = if unmet.exception == Exception::None || precedes_scripts {
            Condition::Never(fault)
        } else {
            Condition::RewritingFilter(fault)
        };
        self.add(location, &unmet.field, condition);
    }

    fn hash_policy(&mut self, body: Body<'_>, location: &Location<'_>) {
        if !body.has(action::HASH_POLICY) || selects_by_hash(body) {
            return;
        }
        let targets = Targets::of(action::TYPE, body);
        if !targets.is_open {
            self.add(
                location,
                action::HASH_POLICY.0,
                Condition::HashingCluster(targets.clusters),
            );
        }
    }

    fn overrides(
        &mut self,
        message: &str,
        body: Body<'a>,
        map: NamedField,
        location: &Location<'_>,
    ) {
        if !body.has(map) {
            return;
        }
        // A large route configuration is read in segments, so this body may lack its hosts. The judge then reads their targets.
        let may_be_segment = message == routes::TYPE && location.before.is_none();
        let targets = if may_be_segment {
            None
        } else {
            Some(Arc::new(Targets::of(message, body)))
        };
        let only_redirects = access::only_redirects(message, body);
        for pair in body.all(map) {
            let key = pair.text(entry::KEY);
            let path = format!("{}[{:?}]", map.0, cut_chars(key, MAX_NAME));
            let (options, config, wrapper_step) = match pair.any(entry::VALUE) {
                Some((wrapper::TYPE, options)) => {
                    (options, options.any(wrapper::CONFIG), ".filter_config")
                }
                config => (Body::EMPTY, config, ""),
            };
            let is_disabled = options.number(wrapper::DISABLED) != 0;
            let is_optional = options.number(wrapper::IS_OPTIONAL) != 0;
            let package = config.and_then(|(name, _)| package_of(name));
            let turns_on = config.is_none() && options.has(wrapper::CONFIG) && !is_disabled;
            let only_disables = is_disabled || config.is_some_and(only_disables);
            let switch = if is_disabled {
                Switch::Omitted
            } else if only_disables {
                Switch::Skipped
            } else {
                Switch::On
            };
            let mut outer = self.switches.iter().rev();
            let inherited = outer.find(|(own, _)| *own == key).map(|(_, outer)| *outer);
            self.switches.push((key, switch));
            if may_be_segment {
                self.summary.switches.push((key.to_owned(), switch));
            }
            if is_disabled && matches!(message, route::TYPE | host::TYPE) {
                let rule = (message == route::TYPE).then_some(body);
                let condition = self.omission(rule, key, inherited);
                self.add(location, &path, condition);
            }
            // The filter of a third party can look up any key.
            if package.is_some() || turns_on {
                let condition = Condition::NamedFilter(Override {
                    key: key.to_owned(),
                    package,
                    only_disables,
                    restricts: !is_disabled
                        && !only_redirects
                        && config.is_some_and(access::override_restricts),
                    is_disabled,
                    is_optional,
                    inherited,
                    always_starts_elsewhere: self.always_starts_elsewhere(message, body, key),
                    targets: targets.clone(),
                });
                self.add(location, &path, condition);
            }
            if let Some((jwt_override::TYPE, config)) = config
                && config.has(jwt_override::REQUIREMENT)
                && !is_disabled
            {
                let condition = Condition::JwtRequirement {
                    filter: key.to_owned(),
                    requirement: config.text(jwt_override::REQUIREMENT).to_owned(),
                };
                let path = format!("{path}{wrapper_step}.per_route_config.requirement_name");
                self.add(location, &path, condition);
            }
        }
    }

    /// Only a filter reads these two fields of a virtual host or a route.
    fn note_filter_fields(
        &mut self,
        body: Body<'_>,
        cors: NamedField,
        rate_limits: NamedField,
        location: &Location<'_>,
    ) {
        if body.has(cors) {
            self.add(location, cors.0, Condition::CorsFilter);
        }
        if body.has(rate_limits) {
            self.add(location, rate_limits.0, Condition::RateLimitFilter);
        }
    }

    fn add(&mut self, location: &Location<'_>, field: &str, condition: Condition) {
        let mut path = location.path();
        if !path.is_empty() {
            path.push('.');
        }
        self.add_at(path + field, condition);
    }

    fn add_at(&mut self, path: String, condition: Condition) {
        self.summary.settings.push(Setting {
            path,
            host: self.host.to_owned(),
            manager: self.manager,
            condition,
        });
    }
}

fn is_skipped(message: &str, body: Body<'_>) -> bool {
    match message {
        // Envoy takes the cluster of a `ConfigSource` from its bootstrap, even if a served cluster has the same name.
        "envoy.config.core.v3.ConfigSource" => true,
        // Envoy does not apply the messages in these.
        "envoy.config.core.v3.Metadata" => true,
        wrapper::TYPE => body.number(wrapper::DISABLED) != 0,
        // These are large or frequent, and no rule starts in them.
        assignment::TYPE | common_tls::TYPE | route_match::TYPE => true,
        _ => false,
    }
}

fn route_source(config: Body<'_>) -> Option<RouteSource> {
    if let Some(source) = config.message(manager::RDS) {
        return Some(RouteSource::Named(source.text(rds::NAME).into()));
    }
    if config.has(manager::SCOPES) {
        return Some(RouteSource::Any);
    }
    let with_vhds = config
        .message(manager::ROUTES)
        .filter(|inline| inline.has(routes::VHDS))?;
    Some(RouteSource::Named(with_vhds.text(routes::NAME).into()))
}

fn may_discover_manager(filter: Body<'_>) -> bool {
    let source = filter
        .message(network_filter::DISCOVERY)
        .unwrap_or(Body::EMPTY);
    source
        .all(discovery::TYPE_URLS)
        .any(|url| url.as_text().ends_with(manager::TYPE))
}

/// An empty override, such as an `RBACPerRoute` without rules, turns its filter off too.
fn only_disables((message, config): (&str, Body<'_>)) -> bool {
    let bytes = config.as_bytes();
    // Field 1 of this type has another meaning.
    let is_rate_limit = message.ends_with(".RateLimitPerRoute");
    bytes.is_empty() || (bytes == ONLY_DISABLED && !is_rate_limit)
}
