//! The inputs that a filter can read besides its own configuration. A change of one can open a path, although the filter is the same.

use portolan_types::Any;
use portolan_types::envoy::config::rbac::v3::permission::Rule;
use portolan_types::envoy::config::rbac::v3::principal::Identifier;
use portolan_types::envoy::config::rbac::v3::{Permission, Policy, Principal, Rbac as RbacRules};
use portolan_types::envoy::extensions::filters::http::rbac::v3::{Rbac, RbacPerRoute};
use prost::Message;
use prost::bytes::Bytes;

use super::opaque::has_opaque_command;
use super::{extension_type, http_type};

/// The packages of the known HTTP filters that admit no request by its path, its headers or its route's metadata.
const DECIDE_NOTHING: &[&str] = &[
    "adaptive_concurrency",
    "admission_control",
    "bandwidth_limit",
    "buffer",
    "cdn_loop",
    "compressor",
    "cors",
    "decompressor",
    "grpc_stats",
    "grpc_web",
    "stateful_session",
    "tap",
];

/// Each level includes the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Sight {
    Nothing,
    /// The path, the headers, and the metadata of the route.
    Request,
    /// All settings and metadata, with an effect that the evaluator cannot judge. A script that is declared harmless sees this much.
    Settings,
    /// The names of the listener, the chain, the virtual host, the route and the filters. Metadata and filter state count too,
    /// because their keys can be the names of filters.
    Names,
}

// `portolan-types` has this filter only with a feature.
#[derive(Clone, PartialEq, Message)]
struct NetworkRbac {
    #[prost(message, optional, tag = "1")]
    rules: Option<RbacRules>,
    #[prost(message, optional, tag = "2")]
    shadow_rules: Option<RbacRules>,
    #[prost(bytes = "bytes", optional, tag = "6")]
    matcher: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "7")]
    shadow_matcher: Option<Bytes>,
}

impl Sight {
    /// Takes the configuration of a filter, or one that a route has for it. `is_known` is false for scripts and for all
    /// other filters that the evaluator knows nothing about.
    pub(crate) fn new(config: &Any, is_known: bool) -> Self {
        if !is_known || has_opaque_command(&config.value) || is_rbac_beyond_the_request(config) {
            return Self::Names;
        }
        let package = http_type(config).split('.').next().unwrap_or_default();
        // Istio puts an empty fault filter into each listener.
        let is_empty_fault = package == "fault" && config.value.is_empty();
        if package.is_empty() || is_empty_fault || DECIDE_NOTHING.contains(&package) {
            Self::Nothing
        } else {
            Self::Request
        }
    }
}

/// Whether RBAC has CEL, a matcher tree, an extension, or a matcher for metadata or filter state.
fn is_rbac_beyond_the_request(config: &Any) -> bool {
    let value = config.value.clone();
    let of_http = |rbac: Rbac| {
        let has_tree = rbac.matcher.is_some() || rbac.shadow_matcher.is_some();
        has_tree || has_wide_policy([rbac.rules, rbac.shadow_rules])
    };
    let result = match extension_type(config) {
        "filters.http.rbac.v3.RBAC" => Rbac::decode(value).map(of_http),
        "filters.http.rbac.v3.RBACPerRoute" => {
            RbacPerRoute::decode(value).map(|own| own.rbac.is_some_and(of_http))
        }
        "filters.network.rbac.v3.RBAC" => NetworkRbac::decode(value).map(|rbac| {
            let has_tree = rbac.matcher.is_some() || rbac.shadow_matcher.is_some();
            has_tree || has_wide_policy([rbac.rules, rbac.shadow_rules])
        }),
        _ => Ok(false),
    };
    result.unwrap_or(true)
}

fn has_wide_policy(rules: [Option<RbacRules>; 2]) -> bool {
    let is_wide = |policy: &Policy| {
        policy.condition.is_some()
            || policy.checked_condition.is_some()
            || policy.permissions.iter().any(is_wide_permission)
            || policy.principals.iter().any(is_wide_principal)
    };
    let mut all = rules.iter().flatten();
    all.any(|rules| rules.policies.values().any(is_wide))
}

fn is_wide_permission(permission: &Permission) -> bool {
    match &permission.rule {
        Some(Rule::AndRules(set) | Rule::OrRules(set)) => set.rules.iter().any(is_wide_permission),
        Some(Rule::NotRule(inner)) => is_wide_permission(inner),
        Some(
            Rule::Any(_)
            | Rule::Header(_)
            | Rule::UrlPath(_)
            | Rule::UriTemplate(_)
            | Rule::DestinationIp(_)
            | Rule::DestinationPort(_)
            | Rule::DestinationPortRange(_)
            | Rule::RequestedServerName(_),
        ) => false,
        _ => true,
    }
}

#[expect(deprecated, reason = "Envoy still reads this field")]
fn is_wide_principal(principal: &Principal) -> bool {
    match &principal.identifier {
        Some(Identifier::AndIds(set) | Identifier::OrIds(set)) => {
            set.ids.iter().any(is_wide_principal)
        }
        Some(Identifier::NotId(inner)) => is_wide_principal(inner),
        Some(
            Identifier::Any(_)
            | Identifier::Authenticated(_)
            | Identifier::SourceIp(_)
            | Identifier::DirectRemoteIp(_)
            | Identifier::RemoteIp(_)
            | Identifier::Header(_)
            | Identifier::UrlPath(_),
        ) => false,
        _ => true,
    }
}
