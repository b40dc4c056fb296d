//! Listeners, their network filters, and the HTTP connection manager.

use portolan_core::well_known::{ROUTE, SCOPED_ROUTE};

use super::matching::{EXTENSION_SOURCE, MATCHER, TYPED_EXTENSION_CONFIG};
use super::route::{ROUTE_CONFIGURATION, SCOPED_ROUTE_CONFIGURATION};
use super::services::{ACCESS_LOG, GRPC_SERVICE, HTTP_URI, RATE_LIMIT_SERVICE};
use super::tls::TRANSPORT_SOCKET;
use super::{At, Discovers, Message, Unnamed, any, many, needs_cluster, one};

pub(super) static LISTENER: Message = Message::new(
    "envoy.config.listener.v3.Listener",
    &[
        many("filter_chains", 3, &FILTER_CHAIN),
        one("default_filter_chain", 25, &FILTER_CHAIN),
        many("listener_filters", 9, &LISTENER_FILTER),
        one("api_listener", 19, &API_LISTENER),
        many("access_log", 22, &ACCESS_LOG),
        one("udp_listener_config", 18, &UDP_LISTENER_CONFIG),
    ],
);

pub(super) const IN_ANY: &[&Message] = &[
    &HTTP_CONNECTION_MANAGER,
    &ENVOY_MOBILE_HTTP_CONNECTION_MANAGER,
    &TCP_PROXY,
    &UDP_PROXY,
    &UDP_ROUTE,
    &NETWORK_EXT_AUTHZ,
    &NETWORK_EXT_PROC,
    &NETWORK_RATE_LIMIT,
    &UDP_EXT_AUTHZ,
    &TUNNEL_HTTP_CONNECTION_MANAGER,
    &REVERSE_TUNNEL,
];

pub(crate) static FILTER_CHAIN: Message = Message::new(
    "envoy.config.listener.v3.FilterChain",
    &[
        many("filters", 3, &FILTER),
        one("transport_socket", 6, &TRANSPORT_SOCKET),
    ],
);

static API_LISTENER: Message = Message::new(
    "envoy.config.listener.v3.ApiListener",
    &[any("api_listener", 1)],
);

static UDP_LISTENER_CONFIG: Message = Message::new(
    "envoy.config.listener.v3.UdpListenerConfig",
    &[one("quic_options", 7, &QUIC_PROTOCOL_OPTIONS)],
);

static QUIC_PROTOCOL_OPTIONS: Message = Message::new(
    "envoy.config.listener.v3.QuicProtocolOptions",
    &[one(
        "connection_id_generator_config",
        8,
        &TYPED_EXTENSION_CONFIG,
    )],
);

/// Network, listener and HTTP filters have `config_discovery` under the same number.
const FILTER_DISCOVERY: Discovers = Discovers::extension(
    &[At("config_discovery", 5), At("config_source", 1)],
    &[At("config_discovery", 5), At("default_config", 2)],
);

static FILTER: Message = Message {
    name: "envoy.config.listener.v3.Filter",
    fields: &[
        any("typed_config", 4),
        one("config_discovery", 5, &EXTENSION_SOURCE),
    ],
    discovers: Some(FILTER_DISCOVERY),
};

static LISTENER_FILTER: Message = Message {
    name: "envoy.config.listener.v3.ListenerFilter",
    fields: &[
        any("typed_config", 3),
        one("config_discovery", 5, &EXTENSION_SOURCE),
    ],
    discovers: Some(FILTER_DISCOVERY),
};

pub(super) static HTTP_FILTER: Message = Message {
    name: "envoy.extensions.filters.network.http_connection_manager.v3.HttpFilter",
    fields: &[
        any("typed_config", 4),
        one("config_discovery", 5, &EXTENSION_SOURCE),
    ],
    discovers: Some(FILTER_DISCOVERY),
};

static HTTP_CONNECTION_MANAGER: Message = Message::new(
    "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
    &[
        one("rds", 3, &RDS),
        one("route_config", 4, &ROUTE_CONFIGURATION),
        one("scoped_routes", 31, &SCOPED_ROUTES),
        many("http_filters", 5, &HTTP_FILTER),
        many("upgrade_configs", 23, &UPGRADE_CONFIG),
        many("access_log", 13, &ACCESS_LOG),
        one("tracing", 7, &TRACING),
    ],
);

static ENVOY_MOBILE_HTTP_CONNECTION_MANAGER: Message = Message::new(
    "envoy.extensions.filters.network.http_connection_manager.v3.EnvoyMobileHttpConnectionManager",
    &[one("config", 1, &HTTP_CONNECTION_MANAGER)],
);

static RDS: Message = Message {
    name: "envoy.extensions.filters.network.http_connection_manager.v3.Rds",
    fields: &[],
    discovers: Some(Discovers::new(
        ROUTE,
        &[At("config_source", 1)],
        &[At("route_config_name", 2)],
        "route_config_name",
    )),
};

static SCOPED_ROUTES: Message = Message::new(
    "envoy.extensions.filters.network.http_connection_manager.v3.ScopedRoutes",
    &[
        one("scoped_route_configurations_list", 4, &SCOPED_ROUTE_LIST),
        one("scoped_rds", 5, &SCOPED_RDS),
    ],
);

static SCOPED_ROUTE_LIST: Message = Message::new(
    "envoy.extensions.filters.network.http_connection_manager.v3.ScopedRouteConfigurationsList",
    &[many(
        "scoped_route_configurations",
        1,
        &SCOPED_ROUTE_CONFIGURATION,
    )],
);

static SCOPED_RDS: Message = Message {
    name: "envoy.extensions.filters.network.http_connection_manager.v3.ScopedRds",
    fields: &[],
    discovers: Some(
        Discovers::new(
            SCOPED_ROUTE,
            &[At("scoped_rds_config_source", 1)],
            &[At("srds_resources_locator", 2)],
            "srds_resources_locator",
        )
        .or(Unnamed::Everything),
    ),
};

static UPGRADE_CONFIG: Message = Message::new(
    "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager.UpgradeConfig",
    &[many("filters", 2, &HTTP_FILTER)],
);

pub(super) static TRACING: Message = Message::new(
    "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager.Tracing",
    &[one("provider", 9, &TRACING_PROVIDER)],
);

static TRACING_PROVIDER: Message = Message::new(
    "envoy.config.trace.v3.Tracing.Http",
    &[any("typed_config", 3)],
);

pub(crate) static TCP_PROXY: Message = Message::new(
    "envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy",
    &[
        needs_cluster("cluster", 2),
        one("weighted_clusters", 10, &TCP_WEIGHTED_CLUSTER),
        many("access_log", 5, &ACCESS_LOG),
    ],
);

static TCP_WEIGHTED_CLUSTER: Message = Message::new(
    "envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy.WeightedCluster",
    &[many("clusters", 1, &TCP_CLUSTER_WEIGHT)],
);

static TCP_CLUSTER_WEIGHT: Message = Message::new(
    "envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy.WeightedCluster.ClusterWeight",
    &[needs_cluster("name", 1)],
);

pub(super) static UDP_PROXY: Message = Message::new(
    "envoy.extensions.filters.udp.udp_proxy.v3.UdpProxyConfig",
    &[
        needs_cluster("cluster", 2),
        one("matcher", 9, &MATCHER),
        many("access_log", 8, &ACCESS_LOG),
        many("proxy_access_log", 10, &ACCESS_LOG),
        many("session_filters", 11, &UDP_SESSION_FILTER),
    ],
);

static UDP_SESSION_FILTER: Message = Message {
    name: "envoy.extensions.filters.udp.udp_proxy.v3.UdpProxyConfig.SessionFilter",
    fields: &[
        any("typed_config", 2),
        one("config_discovery", 3, &EXTENSION_SOURCE),
    ],
    discovers: Some(Discovers::extension(
        &[At("config_discovery", 3), At("config_source", 1)],
        &[At("config_discovery", 3), At("default_config", 2)],
    )),
};

static UDP_ROUTE: Message = Message::new(
    "envoy.extensions.filters.udp.udp_proxy.v3.Route",
    &[needs_cluster("cluster", 1)],
);

static NETWORK_EXT_AUTHZ: Message = Message::new(
    "envoy.extensions.filters.network.ext_authz.v3.ExtAuthz",
    &[one("grpc_service", 2, &GRPC_SERVICE).needed_unless(At("failure_mode_allow", 3))],
);

static NETWORK_EXT_PROC: Message = Message::new(
    "envoy.extensions.filters.network.ext_proc.v3.NetworkExternalProcessor",
    &[one("grpc_service", 1, &GRPC_SERVICE).needed_unless(At("failure_mode_allow", 2))],
);

static NETWORK_RATE_LIMIT: Message = Message::new(
    "envoy.extensions.filters.network.ratelimit.v3.RateLimit",
    &[one("rate_limit_service", 6, &RATE_LIMIT_SERVICE).needed_if(At("failure_mode_deny", 5))],
);

static UDP_EXT_AUTHZ: Message = Message::new(
    "envoy.extensions.filters.udp.udp_proxy.session.ext_authz.v3.FilterConfig",
    &[one("grpc_service", 2, &GRPC_SERVICE).needed_unless(At("failure_mode_allow", 3))],
);

static TUNNEL_HTTP_CONNECTION_MANAGER: Message = Message::new(
    "envoy.extensions.filters.network.reverse_tunnel.v3.DrainAwareHttpConnectionManager",
    &[one("hcm_config", 1, &HTTP_CONNECTION_MANAGER)],
);

static REVERSE_TUNNEL: Message = Message::new(
    "envoy.extensions.filters.network.reverse_tunnel.v3.ReverseTunnel",
    &[one("jwt_validator", 10, &JWT_VALIDATOR)],
);

static JWT_VALIDATOR: Message = Message::new(
    "envoy.extensions.filters.common.jwks.v3.JwtHandshakeValidator",
    &[one("remote_jwks", 8, &REMOTE_JWKS)],
);

static REMOTE_JWKS: Message = Message::new(
    "envoy.extensions.filters.common.jwks.v3.RemoteJwks",
    &[one("http_uri", 1, &HTTP_URI).needed()],
);
