//! HTTP filters: which of them run for a route, and which can change the route.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

use portolan_core::Snapshot;
use portolan_core::well_known::EXTENSION_CONFIG;
use portolan_types::Any;
use portolan_types::envoy::config::core::v3::{ExtensionConfigSource, TypedExtensionConfig};
use portolan_types::envoy::config::route::v3::FilterConfig;
use portolan_types::envoy::extensions::filters::http::jwt_authn::v3::JwtAuthentication;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::{
    HttpFilter, http_filter,
};
use prost::Message;

use super::filter_work::FilterWork;
use super::intake::Prepared;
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
    pub(crate) config: u64,
    pub(crate) work: FilterWork,
}

/// A filter that a request passes, with the digest of its configuration for this request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ActiveFilter {
    pub(crate) name: String,
    pub(crate) config: u64,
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
        let config = match &filter.config_type {
            Some(http_filter::ConfigType::TypedConfig(config)) => Some(config.clone()),
            Some(http_filter::ConfigType::ConfigDiscovery(source)) => {
                discovered(&filter.name, source, snapshot)
            }
            None => None,
        };
        let config = config.unwrap_or_default();
        Self {
            name: filter.name.clone(),
            is_router: match extension_type(&config) {
                "" => filter.name == "envoy.filters.http.router",
                name => name == "filters.http.router.v3.Router",
            },
            keeps_the_route: keeps_the_route(&config),
            is_disabled: filter.disabled,
            config: digest(&(&config.type_url, &config.value)),
            work: FilterWork::new(&config),
        }
    }

    /// `None` if the filter is off, or has nothing to do for this request. The most specific overrides are first.
    pub(crate) fn active(
        &self,
        levels: &[&Overrides],
        request: &Prepared<'_>,
        budget: &Budget,
    ) -> Option<ActiveFilter> {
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
        if is_disabled {
            return None;
        }
        // An entry without a configuration only enables the filter, so a less specific one can still configure it.
        let of_route = own.iter().find_map(|entry| configuration_in(entry));
        if of_route.as_ref().is_some_and(switches_off)
            || !self.work.applies(of_route.as_ref(), request, budget)
        {
            return None;
        }
        let encoded = own.iter().map(|entry| (&entry.type_url, &entry.value));
        Some(ActiveFilter {
            name: self.name.clone(),
            config: digest(&(self.config, encoded.collect::<Vec<_>>())),
        })
    }
}

/// The other fields follow from the name and the configuration.
impl Hash for ChainedFilter {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.name, self.is_disabled, self.config).hash(state);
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
