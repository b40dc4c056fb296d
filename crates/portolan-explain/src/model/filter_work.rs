//! Filters that are enabled for a route, and still do nothing there.
//!
//! Control planes put one JWT or RBAC filter into the connection manager, and its rules into the routes. A route that loses
//! its rule is open, although the filter still runs. So such a filter is no guard. The rules themselves are not evaluated.

use std::collections::{BTreeMap, BTreeSet};

use portolan_types::Any;
use portolan_types::envoy::config::core::v3::{
    DataSource, RuntimeFeatureFlag, RuntimeFractionalPercent, data_source,
};
use portolan_types::envoy::config::rbac::v3::Rbac as RbacRules;
use portolan_types::envoy::config::rbac::v3::rbac::Action;
use portolan_types::envoy::config::route::v3::RouteMatch;
use portolan_types::envoy::config::route::v3::route_match::PathSpecifier;
use portolan_types::envoy::extensions::filters::http::jwt_authn::v3::per_route_config::RequirementSpecifier;
use portolan_types::envoy::extensions::filters::http::jwt_authn::v3::requirement_rule::RequirementType;
use portolan_types::envoy::extensions::filters::http::jwt_authn::v3::{
    JwtAuthentication, PerRouteConfig, RequirementRule,
};
use portolan_types::envoy::extensions::filters::http::rbac::v3::{Rbac, RbacPerRoute};
use portolan_types::envoy::r#type::matcher::v3::MetadataMatcher;
use prost::Message;
use prost::bytes::Bytes;

use super::filter_use::{MetadataSwitch, Role};
use super::intake::Prepared;
use super::rule::{Clause, RouteRule, Subject};
use super::{digest, extension_type, http_type};
use crate::budget::Budget;

/// The work that a filter has from its own configuration. A route can replace it.
#[derive(Debug)]
pub(crate) enum FilterWork {
    /// The role for the routes that do not configure the filter.
    Plain(Role),
    /// A route can turn this filter off, but cannot give it another role.
    ExtAuthz {
        role: Role,
        /// The digest of `filter_enabled`, if it skips some requests.
        partial_share: Option<u64>,
        switch: Option<MetadataSwitch>,
    },
    Jwt {
        /// The first matching rule decides.
        rules: Vec<JwtRule>,
        /// The names of the requirements that demand nothing.
        empty_requirements: BTreeSet<String>,
    },
    /// Whether each script has code.
    Lua {
        default_has_code: bool,
        named_have_code: BTreeMap<String, bool>,
    },
}

#[derive(Debug)]
pub(crate) struct JwtRule {
    pub(crate) path: Clause,
    /// The conditions for the method and the query.
    conditions: Vec<Clause>,
    /// Earlier filters often add headers, so the conditions for these are never decided.
    has_other_conditions: bool,
    has_requirement: bool,
}

// `portolan-types` has most filters only with a feature, so these messages name the fields that matter.
#[derive(Clone, PartialEq, Message)]
struct Lua {
    #[prost(string, tag = "1")]
    inline_code: String,
    #[prost(btree_map = "string, message", tag = "2")]
    source_codes: BTreeMap<String, DataSource>,
    #[prost(message, optional, tag = "3")]
    default_source_code: Option<DataSource>,
}

#[derive(Clone, PartialEq, Message)]
struct LuaPerRoute {
    #[prost(string, tag = "2")]
    name: String,
    #[prost(message, optional, tag = "3")]
    source_code: Option<DataSource>,
}

#[derive(Clone, PartialEq, Message)]
struct LocalRateLimit {
    /// Without it, the filter applies to 0 % of the requests.
    #[prost(message, optional, tag = "4")]
    filter_enabled: Option<RuntimeFractionalPercent>,
    /// Without it, the filter only counts the requests above the limit.
    #[prost(message, optional, tag = "5")]
    filter_enforced: Option<RuntimeFractionalPercent>,
}

#[derive(Clone, PartialEq, Message)]
struct ExtAuthz {
    /// Without it, the filter applies to all requests.
    #[prost(message, optional, tag = "9")]
    filter_enabled: Option<RuntimeFractionalPercent>,
    #[prost(message, optional, tag = "11")]
    deny_at_disable: Option<RuntimeFeatureFlag>,
    #[prost(message, optional, tag = "14")]
    filter_enabled_metadata: Option<MetadataMatcher>,
    #[prost(bool, tag = "32")]
    shadow_mode: bool,
}

#[derive(Clone, PartialEq, Message)]
struct NetworkExtAuthz {
    #[prost(message, optional, tag = "6")]
    filter_enabled_metadata: Option<MetadataMatcher>,
    #[prost(bool, tag = "12")]
    shadow_mode: bool,
}

#[derive(Clone, PartialEq, Message)]
struct NetworkRbacRules {
    #[prost(message, optional, tag = "1")]
    rules: Option<RbacRules>,
    #[prost(bytes = "bytes", optional, tag = "6")]
    matcher: Option<Bytes>,
}

impl FilterWork {
    /// A configuration that cannot be read counts as one with work.
    pub(crate) fn new(config: &Any) -> Self {
        let value = config.value.clone();
        let work = match http_type(config) {
            "jwt_authn.v3.JwtAuthentication" => JwtAuthentication::decode(value).map(Self::of_jwt),
            "lua.v3.Lua" => Lua::decode(value).map(Self::of_lua),
            "ext_authz.v3.ExtAuthz" => ExtAuthz::decode(value).map(Self::of_ext_authz),
            "rbac.v3.RBAC" => Rbac::decode(value).map(|rbac| Self::Plain(role_of_rbac(&rbac))),
            "local_ratelimit.v3.LocalRateLimit" => {
                Ok(Self::Plain(guards_if(!limits_nothing(value))))
            }
            "oauth2.v3.OAuth2" => Ok(Self::Plain(guards_if(!value.is_empty()))),
            _ => Ok(Self::Plain(Role::Guards)),
        };
        work.unwrap_or(Self::Plain(Role::Guards))
    }

    fn of_jwt(config: JwtAuthentication) -> Self {
        if config.filter_state_rules.is_some() {
            return Self::Plain(Role::Guards);
        }
        let mut empty_requirements = BTreeSet::new();
        for (name, requirement) in config.requirement_map {
            if requirement.requires_type.is_none() {
                empty_requirements.insert(name);
            }
        }
        let mut rules = Vec::new();
        for rule in config.rules {
            rules.extend(JwtRule::new(rule, &empty_requirements));
        }
        Self::Jwt {
            rules,
            empty_requirements,
        }
    }

    fn of_ext_authz(config: ExtAuthz) -> Self {
        let denies_when_disabled = config
            .deny_at_disable
            .is_some_and(|flag| flag.default_value == Some(true));
        // Such a filter lets no request pass unchecked, whatever disables it.
        let share = config.filter_enabled.filter(|_| !denies_when_disabled);
        let switch = (config.filter_enabled_metadata).filter(|_| !denies_when_disabled);
        let role = if share.as_ref().is_some_and(is_zero) {
            Role::Idle
        } else if config.shadow_mode {
            // It still applies the headers of an allowed request, and can clear the route.
            Role::Observes
        } else {
            Role::Guards
        };
        let partial = share.filter(|share| !is_whole(share));
        Self::ExtAuthz {
            role,
            partial_share: partial.map(|share| digest(&share.encode_to_vec())),
            switch: switch.as_ref().map(MetadataSwitch::new),
        }
    }

    fn of_lua(config: Lua) -> Self {
        let scripts = config.source_codes.into_iter();
        Self::Lua {
            default_has_code: has_code(&config.inline_code)
                || config.default_source_code.as_ref().is_some_and(is_script),
            named_have_code: scripts
                .map(|(name, source)| (name, is_script(&source)))
                .collect(),
        }
    }

    /// `of_route` is the filter's most specific configuration for the route.
    pub(crate) fn role(
        &self,
        of_route: Option<&Any>,
        request: &Prepared<'_>,
        budget: &Budget,
    ) -> Role {
        let Some(config) = of_route else {
            return self.default_role(request, budget);
        };
        let value = config.value.clone();
        match (http_type(config), self) {
            (_, Self::ExtAuthz { role, .. }) => *role,
            (
                "jwt_authn.v3.PerRouteConfig",
                Self::Jwt {
                    empty_requirements, ..
                },
            ) => {
                let own = PerRouteConfig::decode(value).unwrap_or_default();
                match own.requirement_specifier {
                    Some(RequirementSpecifier::RequirementName(name)) => {
                        guards_if(!empty_requirements.contains(&name))
                    }
                    _ => Role::Guards,
                }
            }
            ("rbac.v3.RBACPerRoute", _) => match RbacPerRoute::decode(value) {
                Ok(own) => own.rbac.as_ref().map_or(Role::Idle, role_of_rbac),
                Err(_) => Role::Guards,
            },
            // Envoy does not compare the type of a configuration without fields, and reads it as an empty `RBACPerRoute`.
            ("rbac.v3.RBAC", _) if value.is_empty() => Role::Idle,
            ("local_ratelimit.v3.LocalRateLimit", _) => guards_if(!limits_nothing(value)),
            (
                "lua.v3.LuaPerRoute",
                Self::Lua {
                    named_have_code, ..
                },
            ) => {
                let Ok(own) = LuaPerRoute::decode(value) else {
                    return Role::Guards;
                };
                match own.source_code {
                    Some(source) => guards_if(is_script(&source)),
                    None if own.name.is_empty() => self.default_role(request, budget),
                    // Envoy runs nothing for an unknown name.
                    None => guards_if(named_have_code.get(&own.name) == Some(&true)),
                }
            }
            _ => Role::Guards,
        }
    }

    fn default_role(&self, request: &Prepared<'_>, budget: &Budget) -> Role {
        match self {
            Self::Plain(role) | Self::ExtAuthz { role, .. } => *role,
            Self::Jwt { rules, .. } => guards_if(may_need_token(rules, request, budget)),
            Self::Lua {
                default_has_code, ..
            } => guards_if(*default_has_code),
        }
    }

    pub(crate) fn partial_share(&self) -> Option<u64> {
        match self {
            Self::ExtAuthz { partial_share, .. } => *partial_share,
            _ => None,
        }
    }

    pub(crate) fn switch(&self) -> Option<&MetadataSwitch> {
        match self {
            Self::ExtAuthz { switch, .. } => switch.as_ref(),
            _ => None,
        }
    }

    /// The rules by which the filter treats the paths of one route differently.
    pub(crate) fn jwt_rules(&self) -> &[JwtRule] {
        match self {
            Self::Jwt { rules, .. } => rules,
            _ => &[],
        }
    }
}

impl JwtRule {
    /// `None` for a rule that only matches `CONNECT`.
    fn new(rule: RequirementRule, empty_requirements: &BTreeSet<String>) -> Option<Self> {
        let matcher = rule.r#match.unwrap_or_default();
        let mut has_other_conditions = false;
        let mut path_specifier = matcher.path_specifier;
        // Unlike a route, this filter compares a prefix with the path and the query.
        if let Some(PathSpecifier::Prefix(prefix)) = &mut path_specifier
            && let Some(query) = prefix.find('?')
        {
            prefix.truncate(query);
            has_other_conditions = true;
        }
        // The filter ignores the other fields of a match.
        let read_by_filter = RouteMatch {
            path_specifier,
            case_sensitive: matcher.case_sensitive,
            headers: matcher.headers,
            query_parameters: matcher.query_parameters,
            ..RouteMatch::default()
        };
        let route_rule = RouteRule::new(&read_by_filter, false);
        if route_rule.never.is_some() {
            return None;
        }
        let mut clauses = route_rule.clauses.into_iter();
        let path = clauses.next()?;
        let mut conditions = Vec::new();
        for clause in clauses {
            match &clause.subject {
                Subject::Header(name) if name != ":method" => has_other_conditions = true,
                _ => conditions.push(clause),
            }
        }
        Some(Self {
            path,
            conditions,
            has_other_conditions,
            has_requirement: match rule.requirement_type {
                Some(RequirementType::Requires(requirement)) => requirement.requires_type.is_some(),
                Some(RequirementType::RequirementName(name)) => !empty_requirements.contains(&name),
                None => false,
            },
        })
    }

    /// `None` if the request does not decide it.
    fn matches(&self, request: &Prepared<'_>, budget: &Budget) -> Option<bool> {
        let mut is_certain = !self.has_other_conditions;
        for clause in std::iter::once(&self.path).chain(&self.conditions) {
            match request.holds(clause, &request.path, budget) {
                Some(true) => {}
                Some(false) => return Some(false),
                None => is_certain = false,
            }
        }
        if is_certain { Some(true) } else { None }
    }
}

fn may_need_token(rules: &[JwtRule], request: &Prepared<'_>, budget: &Budget) -> bool {
    for rule in rules {
        let matches = rule.matches(request, budget);
        if matches == Some(false) {
            continue;
        }
        if rule.has_requirement {
            return true;
        }
        // This rule exempts the request, so Envoy does not look at the later ones.
        if matches == Some(true) {
            return false;
        }
    }
    false
}

/// The role of a network filter, and the switch that it can have.
pub(crate) fn work_of_network_filter(config: &Any) -> (Role, Option<MetadataSwitch>) {
    let value = config.value.clone();
    match extension_type(config) {
        "filters.network.rbac.v3.RBAC" => {
            let admits_all = NetworkRbacRules::decode(value).is_ok_and(|rbac| {
                rbac.matcher.is_none() && !rbac.rules.as_ref().is_some_and(can_deny)
            });
            if admits_all {
                return (Role::Observes, None);
            }
        }
        "filters.network.ext_authz.v3.ExtAuthz" => {
            let authz = NetworkExtAuthz::decode(value).unwrap_or_default();
            if authz.shadow_mode {
                return (Role::Observes, None);
            }
            let switch = authz.filter_enabled_metadata.as_ref();
            return (Role::Guards, switch.map(MetadataSwitch::new));
        }
        _ => {}
    }
    (Role::Guards, None)
}

fn guards_if(has_work: bool) -> Role {
    if has_work { Role::Guards } else { Role::Idle }
}

/// Shadow rules deny nothing, but their result is in the dynamic metadata.
fn role_of_rbac(rbac: &Rbac) -> Role {
    if rbac.matcher.is_some() || rbac.rules.as_ref().is_some_and(can_deny) {
        Role::Guards
    } else if rbac.rules.is_some() || rbac.shadow_rules.is_some() || rbac.shadow_matcher.is_some() {
        Role::Observes
    } else {
        Role::Idle
    }
}

fn can_deny(rules: &RbacRules) -> bool {
    match rules.action() {
        // Without a policy, this action denies everything.
        Action::Allow => true,
        Action::Deny => !rules.policies.is_empty(),
        Action::Log => false,
    }
}

fn limits_nothing(config: Bytes) -> bool {
    let Ok(limit) = LocalRateLimit::decode(config) else {
        return false;
    };
    limit.filter_enabled.as_ref().is_none_or(is_zero)
        || limit.filter_enforced.as_ref().is_none_or(is_zero)
}

/// A runtime value can raise the share, but a guard must not depend on one that the evaluator cannot see.
fn is_zero(share: &RuntimeFractionalPercent) -> bool {
    share.default_value.unwrap_or_default().numerator == 0
}

fn is_whole(share: &RuntimeFractionalPercent) -> bool {
    let share = share.default_value.unwrap_or_default();
    share.numerator >= 100_u32.pow(share.denominator.clamp(0, 2).unsigned_abs() + 1)
}

fn is_script(source: &DataSource) -> bool {
    match &source.specifier {
        Some(data_source::Specifier::InlineString(text)) => has_code(text),
        _ => true,
    }
}

/// Contour's default script is one comment. Code can follow a comment in brackets on the same line.
fn has_code(script: &str) -> bool {
    let mut lines = script.split(['\n', '\r']).map(str::trim);
    lines.any(|line| !line.is_empty() && (!line.starts_with("--") || line.starts_with("--[")))
}
