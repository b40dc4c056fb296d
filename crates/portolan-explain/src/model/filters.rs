//! HTTP filters: which of them run for a route, and which can change the route.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::OnceLock;

use portolan_core::Snapshot;
use portolan_core::internal::protobuf;
use portolan_core::well_known::EXTENSION_CONFIG;
use portolan_resources::reflect::UNREAD_FIELD;
use portolan_types::Any;
use portolan_types::envoy::config::core::v3::{ExtensionConfigSource, TypedExtensionConfig};
use portolan_types::envoy::config::route::v3::FilterConfig;
use portolan_types::envoy::extensions::filters::http::jwt_authn::v3::JwtAuthentication;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::{
    HttpFilter, http_filter,
};
use prost::Message;

use super::filter_use::{FilterUse, MetadataReach, Role};
use super::filter_work::FilterWork;
use super::health_check::HealthAnswer;
use super::intake::Prepared;
use super::opaque::opaque_field;
use super::rule::Clause;
use super::sight::Sight;
use super::{digest, extension_type, http_type, private_type};
use crate::budget::Budget;

/// The packages of the filters that can answer a request, but never choose its route again.
const KEEP_THE_ROUTE: &[&str] = &[
    "adaptive_concurrency",
    "admission_control",
    "api_key_auth",
    "bandwidth_limit",
    "basic_auth",
    "buffer",
    "cdn_loop",
    "compressor",
    "cors",
    "credential_injector",
    "csrf",
    "decompressor",
    "fault",
    "grpc_stats",
    "grpc_web",
    "header_mutation",
    "header_to_metadata",
    "health_check",
    "local_ratelimit",
    "oauth2",
    "ratelimit",
    "rbac",
    "set_metadata",
    "stateful_session",
    "tap",
];

/// Istio's filters for telemetry and for the ALPN of the upstream connection. They keep the route too.
const OF_ISTIO: &[&str] = &[
    "io.istio.http.peer_metadata.Config",
    "istio.envoy.config.filter.http.alpn.v2alpha1.FilterConfig",
    "stats.PluginConfig",
];

/// The per-route messages whose first field is `disabled`.
const HAVE_A_SWITCH: &[&str] = &[
    "buffer.v3.BufferPerRoute",
    "compressor.v3.CompressorPerRoute",
    "ext_authz.v3.ExtAuthzPerRoute",
    "ext_proc.v3.ExtProcPerRoute",
    "jwt_authn.v3.PerRouteConfig",
    "lua.v3.LuaPerRoute",
    "stateful_session.v3.StatefulSessionPerRoute",
];

#[derive(Debug)]
pub(crate) struct ChainedFilter {
    pub(crate) name: String,
    pub(crate) is_router: bool,
    pub(crate) keeps_the_route: bool,
    is_disabled: bool,
    /// Whether the configuration comes from ECDS.
    pub(crate) is_discovered: bool,
    /// The digest of all fields but the name.
    pub(crate) config: u64,
    pub(crate) work: FilterWork,
    pub(crate) reach: MetadataReach,
    /// With ECDS, the discovered one.
    pub(crate) typed_config: Any,
    sight: OnceLock<Sight>,
    pub(crate) health_answer: Option<HealthAnswer>,
}

pub(crate) type Overrides = BTreeMap<String, Any>;

// `portolan-types` has most filters only with a feature, so these messages name the fields that matter.
#[derive(Clone, PartialEq, Message)]
struct PerRouteSwitch {
    #[prost(bool, tag = "1")]
    disabled: bool,
}

#[derive(Clone, PartialEq, Message)]
struct ExtAuthzRouting {
    #[prost(bool, tag = "6")]
    clear_route_cache: bool,
    #[prost(string, repeated, tag = "34")]
    clear_route_cache_headers: Vec<String>,
}

impl ChainedFilter {
    pub(crate) fn new(filter: &HttpFilter, snapshot: &Snapshot) -> Self {
        let mut source = None;
        let config = match &filter.config_type {
            Some(http_filter::ConfigType::TypedConfig(config)) => Some(config.clone()),
            Some(http_filter::ConfigType::ConfigDiscovery(own)) => {
                source = Some(own.encode_to_vec());
                discovered(&filter.name, own, snapshot)
            }
            None => None,
        };
        let config = config.unwrap_or_default();
        let keeps_the_route = keeps_the_route(&config);
        Self {
            name: filter.name.clone(),
            is_router: match extension_type(&config) {
                "" => filter.name == "envoy.filters.http.router",
                name => name == "filters.http.router.v3.Router",
            },
            keeps_the_route,
            is_disabled: filter.disabled,
            is_discovered: source.is_some(),
            config: digest(&(&config, source, filter.disabled, filter.is_optional)),
            work: FilterWork::new(&config),
            reach: MetadataReach::new(&config, keeps_the_route),
            sight: OnceLock::new(),
            health_answer: HealthAnswer::new(&config),
            typed_config: config,
        }
    }

    /// The most specific overrides are first. The result lacks the [sight](Self::sight_for), which only `plan` needs.
    pub(crate) fn use_for(
        &self,
        levels: &[&Overrides],
        request: &Prepared<'_>,
        budget: &Budget,
    ) -> FilterUse {
        let own: Vec<_> = levels
            .iter()
            .filter_map(|level| level.get(&self.name))
            .collect();
        let is_disabled = match own.first() {
            Some(entry) => entry
                .unpack::<FilterConfig>()
                .is_ok_and(|wrapper| wrapper.disabled),
            None => self.is_disabled,
        };
        // An entry without a configuration only enables the filter, so a less specific one can still configure it.
        let of_route = own.iter().find_map(|entry| configuration_in(entry));
        let role = if is_disabled || of_route.as_ref().is_some_and(switches_off) {
            Role::Idle
        } else {
            self.work.role(of_route.as_ref(), request, budget)
        };
        FilterUse {
            name: self.name.clone(),
            role,
            sight: Sight::Nothing,
            config: self.config,
            overrides: digest(&own),
            condition: self.work.partial_share(),
        }
    }

    pub(crate) fn sight_for(&self, levels: &[&Overrides]) -> Sight {
        let mut sight = *self.sight.get_or_init(|| self.sight_of(&self.typed_config));
        // Some filters merge the configurations of all levels.
        for entry in levels.iter().filter_map(|level| level.get(&self.name)) {
            if let Some(config) = configuration_in(entry) {
                sight = sight.max(self.sight_of(&config));
            }
        }
        sight
    }

    fn sight_of(&self, config: &Any) -> Sight {
        // The schema lacks Istio's types.
        let is_inert = OF_ISTIO.contains(&private_type(config))
            || opaque_field(&config.type_url, &config.value).is_none();
        Sight::new(config, self.keeps_the_route && is_inert)
    }

    /// The conditions by which the filter treats the paths of one route differently.
    pub(crate) fn paths(&self) -> impl Iterator<Item = &Clause> {
        let of_jwt = self.work.jwt_rules().iter().map(|rule| &rule.path);
        of_jwt.chain(self.health_answer.as_ref().and_then(HealthAnswer::path))
    }
}

/// The other fields follow from the name and the configuration.
impl Hash for ChainedFilter {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.name, self.config).hash(state);
    }
}

/// The configuration of a filter that uses ECDS.
pub(crate) fn discovered(
    name: &str,
    source: &ExtensionConfigSource,
    snapshot: &Snapshot,
) -> Option<Any> {
    match snapshot.lookup(&EXTENSION_CONFIG, name).present() {
        Some(resource) => {
            TypedExtensionConfig::decode(resource.body())
                .ok()?
                .typed_config
        }
        None => source.default_config.clone(),
    }
}

fn keeps_the_route(config: &Any) -> bool {
    let value = config.value.clone();
    match http_type(config).split('.').next().unwrap_or_default() {
        // A newer field of a `TypedStruct` can be one more way to clear the route.
        "ext_authz" if protobuf::repeated(&value, UNREAD_FIELD).next().is_some() => false,
        "ext_authz" => ExtAuthzRouting::decode(value).is_ok_and(|authz| {
            !authz.clear_route_cache && authz.clear_route_cache_headers.is_empty()
        }),
        "jwt_authn" => JwtAuthentication::decode(value).is_ok_and(|jwt| {
            let mut providers = jwt.providers.values();
            providers.all(|provider| !provider.clear_route_cache)
        }),
        package => KEEP_THE_ROUTE.contains(&package) || OF_ISTIO.contains(&private_type(config)),
    }
}

/// The configuration in an entry of `typed_per_filter_config`, without its wrapper.
fn configuration_in(entry: &Any) -> Option<Any> {
    let Ok(wrapper) = entry.unpack::<FilterConfig>() else {
        return Some(entry.clone());
    };
    wrapper
        .config
        .filter(|config| !wrapper.disabled && !config.type_url.is_empty())
}

fn switches_off(config: &Any) -> bool {
    HAVE_A_SWITCH.contains(&http_type(config))
        && PerRouteSwitch::decode(config.value.clone()).is_ok_and(|switch| switch.disabled)
}
