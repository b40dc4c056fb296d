//! HTTP filters: which of them run for a route, and which can change the route.

use std::collections::BTreeMap;

use portolan_core::Snapshot;
use portolan_core::well_known::EXTENSION_CONFIG;
use portolan_types::Any;
use portolan_types::envoy::config::core::v3::{ExtensionConfigSource, TypedExtensionConfig};
use portolan_types::envoy::config::route::v3::FilterConfig;
use portolan_types::envoy::extensions::filters::http::jwt_authn::v3::JwtAuthentication;
use portolan_types::envoy::extensions::filters::http::rbac::v3::RbacPerRoute;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::{
    HttpFilter, http_filter,
};
use prost::Message;

use super::{digest, extension_type};

/// The packages of the filters that can answer a request, but never choose its route again.
const KEEP_THE_ROUTE: &[&str] = &[
    "adaptive_concurrency",
    "admission_control",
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
    "health_check",
    "local_ratelimit",
    "ratelimit",
    "rbac",
    "set_metadata",
    "stateful_session",
    "tap",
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

#[derive(Clone, Debug, Hash)]
pub(crate) struct ChainedFilter {
    pub(crate) name: String,
    pub(crate) is_router: bool,
    pub(crate) keeps_the_route: bool,
    is_disabled: bool,
    pub(crate) config: u64,
}

/// A filter that a request passes, with the digest of its configuration for this request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ActiveFilter {
    pub(crate) name: String,
    pub(crate) config: u64,
}

pub(crate) type Overrides = BTreeMap<String, Any>;

// `portolan-types` has most filters only with a feature, so these two messages name the fields that matter.
#[derive(Clone, PartialEq, Message)]
struct PerRouteSwitch {
    #[prost(bool, tag = "1")]
    disabled: bool,
}

#[derive(Clone, PartialEq, Message)]
struct ExtAuthzRouting {
    #[prost(bool, tag = "6")]
    clear_route_cache: bool,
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
        }
    }

    /// `None` if the filter is off. The most specific overrides are first.
    pub(crate) fn active(&self, levels: &[&Overrides]) -> Option<ActiveFilter> {
        let own: Vec<_> = levels
            .iter()
            .filter_map(|level| level.get(&self.name))
            .collect();
        let is_off = own.first().map_or(self.is_disabled, |it| switches_off(it));
        let own: Vec<_> = own.iter().map(|it| (&it.type_url, &it.value)).collect();
        (!is_off).then(|| ActiveFilter {
            name: self.name.clone(),
            config: digest(&(self.config, own)),
        })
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

fn http_type(config: &Any) -> &str {
    extension_type(config)
        .strip_prefix("filters.http.")
        .unwrap_or_default()
}

fn keeps_the_route(config: &Any) -> bool {
    let value = config.value.clone();
    match http_type(config).split('.').next().unwrap_or_default() {
        "ext_authz" => ExtAuthzRouting::decode(value).is_ok_and(|it| !it.clear_route_cache),
        "jwt_authn" => JwtAuthentication::decode(value).is_ok_and(|it| {
            it.providers
                .values()
                .all(|provider| !provider.clear_route_cache)
        }),
        package => KEEP_THE_ROUTE.contains(&package),
    }
}

fn switches_off(config: &Any) -> bool {
    let is_off = |config: &Any| match http_type(config) {
        "rbac.v3.RBACPerRoute" => {
            RbacPerRoute::decode(config.value.clone()).is_ok_and(|it| it.rbac.is_none())
        }
        name if HAVE_A_SWITCH.contains(&name) => {
            PerRouteSwitch::decode(config.value.clone()).is_ok_and(|it| it.disabled)
        }
        _ => false,
    };
    match config.unpack::<FilterConfig>() {
        Ok(wrapper) => wrapper.disabled || wrapper.config.as_ref().is_some_and(is_off),
        Err(_) => is_off(config),
    }
}
