//! Recognizes the settings that refuse clients. If Envoy ignores one of them, the fault is an error.

use super::fault::Fault;
use super::fields::{
    address, authz_override, chain, discovery, entry, host, jwt, jwt_override, jwt_requirement,
    jwt_rule, key_override, listener, network_filter, network_rbac, password_override, permission,
    principal, rbac_filter, rbac_override, rbac_policy, rbac_rules, route, route_match,
    socket_address, udp_options,
};
use crate::schema::structure::{Body, NamedField};

/// The packages of the HTTP filters that refuse clients.
pub(super) const ACCESS_FILTERS: [&str; 6] = [
    "api_key_auth",
    "basic_auth",
    "ext_authz",
    "jwt_authn",
    "oauth2",
    "rbac",
];

const NETWORK_AUTHZ: &str = "envoy.extensions.filters.network.ext_authz.v3.ExtAuthz";

/// `RBAC.Action`. The third value only logs.
const ALLOW: u64 = 0;
const DENY: u64 = 1;

/// `SocketAddress.Protocol.UDP`.
const UDP: u64 = 1;

/// The effect on a request that meets a condition of RBAC.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Effect {
    /// The condition is outside of rules, or in rules that only log.
    #[default]
    None,
    Admits,
    Refuses,
}

impl Effect {
    /// For the conditions in these rules. `field` is the name of the field that has them.
    pub(super) fn of_rules(rules: Body<'_>, field: &str) -> Self {
        match rules.number(rbac_rules::ACTION) {
            _ if field != rbac_filter::RULES.0 => Self::None,
            ALLOW => Self::Admits,
            DENY => Self::Refuses,
            _ => Self::None,
        }
    }

    pub(super) fn negated(self) -> Self {
        match self {
            Self::None => Self::None,
            Self::Admits => Self::Refuses,
            Self::Refuses => Self::Admits,
        }
    }
}

/// Whether an entry of `typed_per_filter_config` can refuse a request.
pub(super) fn override_restricts((message, config): (&str, Body<'_>)) -> bool {
    match message {
        jwt_override::TYPE => config.has(jwt_override::REQUIREMENT),
        authz_override::TYPE => config.has(authz_override::SETTINGS),
        password_override::TYPE => config.has(password_override::USERS),
        key_override::TYPE => config.has(key_override::KEYS) || config.has(key_override::CLIENTS),
        rbac_override::TYPE => {
            let filter = config.message(rbac_override::FILTER).unwrap_or(Body::EMPTY);
            rbac_restricts(filter, rbac_filter::RULES, rbac_filter::MATCHER)
        }
        _ => false,
    }
}

/// Whether a route or host serves nothing that an override could protect. Generators copy the overrides of an HTTPS host to the host
/// that redirects to it.
pub(super) fn only_redirects(message: &str, body: Body<'_>) -> bool {
    match message {
        route::TYPE => body.has(route::REDIRECT),
        host::TYPE => {
            body.has(host::ROUTES) && body.all(host::ROUTES).all(|own| own.has(route::REDIRECT))
        }
        _ => false,
    }
}

/// Whether an access filter refuses some request on a route without an override.
pub(super) fn filter_restricts((message, config): (&str, Body<'_>)) -> bool {
    match message {
        rbac_filter::TYPE => rbac_restricts(config, rbac_filter::RULES, rbac_filter::MATCHER),
        jwt::TYPE => requires_token_by_default(config),
        _ => true,
    }
}

fn rbac_restricts(filter: Body<'_>, rules: NamedField, matcher: NamedField) -> bool {
    // Envoy ignores the rules beside a matcher.
    if filter.has(matcher) {
        return true;
    }
    let Some(rules) = filter.message(rules) else {
        return false;
    };
    let mut policies = rules
        .all(rbac_rules::POLICIES)
        .filter_map(|pair| pair.message(entry::VALUE));
    match rules.number(rbac_rules::ACTION) {
        ALLOW => !policies.any(matches_everything),
        DENY => policies.next().is_some(),
        _ => false,
    }
}

fn matches_everything(policy: Body<'_>) -> bool {
    let has_any = |list, any| policy.all(list).any(|element| element.number(any) != 0);
    let has_condition =
        policy.has(rbac_policy::CONDITION) || policy.has(rbac_policy::CHECKED_CONDITION);
    has_any(rbac_policy::PERMISSIONS, permission::EVERYTHING)
        && has_any(rbac_policy::PRINCIPALS, principal::EVERYONE)
        && !has_condition
}

/// Whether a rule of the JWT filter can refuse a request.
pub(super) fn requires_token(rule: Body<'_>) -> bool {
    let requirement = rule.message(jwt_rule::REQUIRES).unwrap_or(Body::EMPTY);
    let with_provider = [
        jwt_requirement::PROVIDER,
        jwt_requirement::AUDIENCES,
        jwt_requirement::ANY,
        jwt_requirement::ALL,
    ];
    rule.has(jwt_rule::REQUIREMENT)
        || with_provider
            .into_iter()
            .any(|field| requirement.has(field))
}

/// Whether a JWT filter requires a token for the paths that its other rules do not match.
pub(super) fn requires_token_by_default(filter: Body<'_>) -> bool {
    filter.all(jwt::RULES).any(|rule| {
        let conditions = rule.message(jwt_rule::MATCH).unwrap_or(Body::EMPTY);
        let has_all_paths = conditions.has(route_match::PREFIX)
            && matches!(conditions.text(route_match::PREFIX), "" | "/");
        let has_other_conditions =
            conditions.has(route_match::HEADERS) || conditions.has(route_match::PARAMETERS);
        has_all_paths && !has_other_conditions && requires_token(rule)
    })
}

/// These network filters decide when a connection has data, and QUIC passes its streams to the connection manager directly.
pub(super) fn network_rules_on_quic(config: Body<'_>) -> Vec<(String, Fault)> {
    let socket = config
        .message(listener::ADDRESS)
        .and_then(|own| own.message(address::SOCKET));
    let is_udp = socket.is_some_and(|socket| socket.number(socket_address::PROTOCOL) == UDP);
    let has_quic_options = config
        .message(listener::UDP)
        .is_some_and(|udp| udp.has(udp_options::QUIC));
    if !is_udp || !has_quic_options {
        return Vec::new();
    }
    let mut faults = Vec::new();
    for (at, filter_chain) in config.all(listener::CHAINS).enumerate() {
        add_network_rules(filter_chain, &format!("filter_chains[{at}]"), &mut faults);
    }
    if let Some(default) = config.message(listener::DEFAULT_CHAIN) {
        add_network_rules(default, listener::DEFAULT_CHAIN.0, &mut faults);
    }
    faults
}

fn add_network_rules(filter_chain: Body<'_>, path: &str, faults: &mut Vec<(String, Fault)>) {
    for (at, filter) in filter_chain.all(chain::FILTERS).enumerate() {
        let restricts = match filter.any(network_filter::CONFIG) {
            Some((network_rbac::TYPE, rbac)) => {
                rbac_restricts(rbac, network_rbac::RULES, network_rbac::MATCHER)
            }
            Some((NETWORK_AUTHZ, _)) => true,
            None if may_discover_access_rule(filter) => true,
            _ => continue,
        };
        let fault = Fault::new(
            "Envoy never asks this network filter on a QUIC listener, so each client is admitted",
            "use the HTTP filter of the same name in the connection manager",
        );
        faults.push((
            format!("{path}.filters[{at}]"),
            fault.admitting_if(restricts),
        ));
    }
}

fn may_discover_access_rule(filter: Body<'_>) -> bool {
    let source = filter
        .message(network_filter::DISCOVERY)
        .unwrap_or(Body::EMPTY);
    let mut urls = source.all(discovery::TYPE_URLS).map(Body::as_text);
    urls.any(|url| url.ends_with(network_rbac::TYPE) || url.ends_with(NETWORK_AUTHZ))
}
