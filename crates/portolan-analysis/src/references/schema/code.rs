//! Extensions with code from a remote server: Wasm and dynamic modules.

use super::route::{REQUEST_MIRROR_POLICY, ROUTE};
use super::services::HTTP_URI;
use super::{At, Field, Holds, Message, field, many, one, repeated};

pub(super) const IN_ANY: &[&Message] = &[
    &wasm("envoy.extensions.filters.http.wasm.v3.Wasm"),
    &wasm("envoy.extensions.filters.network.wasm.v3.Wasm"),
    &wasm("envoy.extensions.access_loggers.wasm.v3.WasmAccessLog"),
    &module("envoy.extensions.access_loggers.dynamic_modules.v3.DynamicModuleAccessLog"),
    &module("envoy.extensions.clusters.dynamic_modules.v3.ClusterConfig"),
    &module("envoy.extensions.filters.http.dynamic_modules.v3.DynamicModuleFilter"),
    &module("envoy.extensions.filters.http.dynamic_modules.v3.DynamicModuleFilterPerRoute"),
    &module("envoy.extensions.filters.listener.dynamic_modules.v3.DynamicModuleListenerFilter"),
    &module("envoy.extensions.filters.network.dynamic_modules.v3.DynamicModuleNetworkFilter"),
    &module("envoy.extensions.filters.udp.dynamic_modules.v3.DynamicModuleUdpListenerFilter"),
    &CLUSTER_SPECIFIER,
    &ROUTE_SPECIFIER,
    &module("envoy.extensions.tracers.dynamic_modules.v3.DynamicModuleTracer"),
    &module("envoy.extensions.transport_sockets.dynamic_modules.v3.DynamicModuleTransportSocket"),
    &module("envoy.extensions.upstreams.http.dynamic_modules.v3.Config"),
];

const fn wasm(name: &'static str) -> Message {
    const FIELDS: &[Field] = &[one("config", 1, &PLUGIN)];
    Message {
        name,
        fields: FIELDS,
        discovers: None,
    }
}

const fn module(name: &'static str) -> Message {
    const FIELDS: &[Field] = &[one("dynamic_module_config", 1, &MODULE)];
    Message {
        name,
        fields: FIELDS,
        discovers: None,
    }
}

static CLUSTER_SPECIFIER: Message = Message::new(
    "envoy.extensions.router.cluster_specifiers.dynamic_modules.v3.DynamicModuleClusterSpecifier",
    &[
        one("dynamic_module_config", 1, &MODULE),
        repeated(field(
            "route_action_overrides",
            4,
            Holds::Entry(&Holds::Message(&ROUTE_ACTION_OVERRIDE)),
        )),
    ],
);

static ROUTE_ACTION_OVERRIDE: Message = Message::new(
    "envoy.extensions.router.cluster_specifiers.dynamic_modules.v3.RouteActionOverride",
    &[many("request_mirror_policies", 3, &REQUEST_MIRROR_POLICY)],
);

static ROUTE_SPECIFIER: Message = Message::new(
    "envoy.extensions.router.route_specifiers.dynamic_modules.v3.DynamicModuleRouteSpecifier",
    &[
        one("dynamic_module_config", 1, &MODULE),
        many("route_templates", 5, &ROUTE_TEMPLATE),
        many("route_overrides", 6, &ROUTE_OVERRIDE),
    ],
);

static ROUTE_TEMPLATE: Message = Message::new(
    "envoy.extensions.router.route_specifiers.dynamic_modules.v3.RouteTemplate",
    &[one("route", 2, &ROUTE)],
);

static ROUTE_OVERRIDE: Message = Message::new(
    "envoy.extensions.router.route_specifiers.dynamic_modules.v3.RouteOverride",
    &[many("request_mirror_policies", 4, &REQUEST_MIRROR_POLICY)],
);

static PLUGIN: Message = Message::new(
    "envoy.extensions.wasm.v3.PluginConfig",
    &[one("vm_config", 3, &VIRTUAL_MACHINE).needed_unless(At("fail_open", 5))],
);

static VIRTUAL_MACHINE: Message = Message::new(
    "envoy.extensions.wasm.v3.VmConfig",
    &[one("code", 3, &DATA_SOURCE)],
);

static MODULE: Message = Message::new(
    "envoy.extensions.dynamic_modules.v3.DynamicModuleConfig",
    &[one("module", 6, &DATA_SOURCE).needed()],
);

static DATA_SOURCE: Message = Message::new(
    "envoy.config.core.v3.AsyncDataSource",
    &[one("remote", 2, &REMOTE_DATA_SOURCE)],
);

static REMOTE_DATA_SOURCE: Message = Message::new(
    "envoy.config.core.v3.RemoteDataSource",
    &[one("http_uri", 1, &HTTP_URI)],
);
