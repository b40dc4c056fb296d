//! Network filters that route protocols other than HTTP: Thrift, Redis, Dubbo and the generic proxy.

use super::matching::{MATCHER, TYPED_EXTENSION_CONFIG};
use super::route::WEIGHTED_CLUSTER;
use super::services::{ACCESS_LOG, GRPC_SERVICE, RATE_LIMIT_SERVICE};
use super::{At, Message, any, many, needs_cluster, one};

pub(super) const IN_ANY: &[&Message] = &[
    &THRIFT_PROXY,
    &THRIFT_RATE_LIMIT,
    &REDIS_PROXY,
    &DUBBO_PROXY,
    &GENERIC_PROXY,
    &GENERIC_ROUTE_ACTION,
];

static THRIFT_PROXY: Message = Message::new(
    "envoy.extensions.filters.network.thrift_proxy.v3.ThriftProxy",
    &[
        one("route_config", 4, &THRIFT_ROUTES),
        many("thrift_filters", 5, &THRIFT_FILTER),
        many("access_log", 9, &ACCESS_LOG),
    ],
);

static THRIFT_ROUTES: Message = Message::new(
    "envoy.extensions.filters.network.thrift_proxy.v3.RouteConfiguration",
    &[many("routes", 2, &THRIFT_ROUTE)],
);

static THRIFT_ROUTE: Message = Message::new(
    "envoy.extensions.filters.network.thrift_proxy.v3.Route",
    &[one("route", 2, &THRIFT_ROUTE_ACTION)],
);

static THRIFT_ROUTE_ACTION: Message = Message::new(
    "envoy.extensions.filters.network.thrift_proxy.v3.RouteAction",
    &[
        needs_cluster("cluster", 1),
        one("weighted_clusters", 2, &THRIFT_WEIGHTED_CLUSTER),
        many("request_mirror_policies", 7, &THRIFT_MIRROR_POLICY),
    ],
);

static THRIFT_WEIGHTED_CLUSTER: Message = Message::new(
    "envoy.extensions.filters.network.thrift_proxy.v3.WeightedCluster",
    &[many("clusters", 1, &THRIFT_CLUSTER_WEIGHT)],
);

static THRIFT_CLUSTER_WEIGHT: Message = Message::new(
    "envoy.extensions.filters.network.thrift_proxy.v3.WeightedCluster.ClusterWeight",
    &[needs_cluster("name", 1)],
);

static THRIFT_MIRROR_POLICY: Message = Message::new(
    "envoy.extensions.filters.network.thrift_proxy.v3.RouteAction.RequestMirrorPolicy",
    &[needs_cluster("cluster", 1)],
);

static THRIFT_FILTER: Message = Message::new(
    "envoy.extensions.filters.network.thrift_proxy.v3.ThriftFilter",
    &[any("typed_config", 3)],
);

static THRIFT_RATE_LIMIT: Message = Message::new(
    "envoy.extensions.filters.network.thrift_proxy.filters.ratelimit.v3.RateLimit",
    &[one("rate_limit_service", 5, &RATE_LIMIT_SERVICE).needed_if(At("failure_mode_deny", 4))],
);

static REDIS_PROXY: Message = Message::new(
    "envoy.extensions.filters.network.redis_proxy.v3.RedisProxy",
    &[
        one("prefix_routes", 5, &REDIS_ROUTES),
        one("external_auth_provider", 10, &REDIS_AUTH),
    ],
);

static REDIS_ROUTES: Message = Message::new(
    "envoy.extensions.filters.network.redis_proxy.v3.RedisProxy.PrefixRoutes",
    &[
        many("routes", 1, &REDIS_ROUTE),
        one("catch_all_route", 4, &REDIS_ROUTE),
    ],
);

static REDIS_ROUTE: Message = Message::new(
    "envoy.extensions.filters.network.redis_proxy.v3.RedisProxy.PrefixRoutes.Route",
    &[
        needs_cluster("cluster", 3),
        many("request_mirror_policy", 4, &REDIS_MIRROR_POLICY),
        one("read_command_policy", 6, &REDIS_READ_POLICY),
    ],
);

static REDIS_MIRROR_POLICY: Message = Message::new(
    "envoy.extensions.filters.network.redis_proxy.v3.RedisProxy.PrefixRoutes.Route.RequestMirrorPolicy",
    &[needs_cluster("cluster", 1)],
);

static REDIS_READ_POLICY: Message = Message::new(
    "envoy.extensions.filters.network.redis_proxy.v3.RedisProxy.PrefixRoutes.Route.ReadCommandPolicy",
    &[needs_cluster("cluster", 1)],
);

static REDIS_AUTH: Message = Message::new(
    "envoy.extensions.filters.network.redis_proxy.v3.RedisExternalAuthProvider",
    &[one("grpc_service", 1, &GRPC_SERVICE).needed()],
);

static DUBBO_PROXY: Message = Message::new(
    "envoy.extensions.filters.network.dubbo_proxy.v3.DubboProxy",
    &[
        many("route_config", 4, &DUBBO_ROUTES),
        one("multiple_route_config", 7, &DUBBO_MULTIPLE_ROUTES),
    ],
);

static DUBBO_MULTIPLE_ROUTES: Message = Message::new(
    "envoy.extensions.filters.network.dubbo_proxy.v3.MultipleRouteConfiguration",
    &[many("route_config", 4, &DUBBO_ROUTES)],
);

static DUBBO_ROUTES: Message = Message::new(
    "envoy.extensions.filters.network.dubbo_proxy.v3.RouteConfiguration",
    &[many("routes", 5, &DUBBO_ROUTE)],
);

static DUBBO_ROUTE: Message = Message::new(
    "envoy.extensions.filters.network.dubbo_proxy.v3.Route",
    &[one("route", 2, &DUBBO_ROUTE_ACTION)],
);

static DUBBO_ROUTE_ACTION: Message = Message::new(
    "envoy.extensions.filters.network.dubbo_proxy.v3.RouteAction",
    &[
        needs_cluster("cluster", 1),
        one("weighted_clusters", 2, &WEIGHTED_CLUSTER),
    ],
);

static GENERIC_PROXY: Message = Message::new(
    "envoy.extensions.filters.network.generic_proxy.v3.GenericProxy",
    &[
        one("route_config", 4, &GENERIC_ROUTES),
        many("filters", 5, &TYPED_EXTENSION_CONFIG),
        one("tracing", 6, &super::listener::TRACING),
        many("access_log", 7, &ACCESS_LOG),
    ],
);

static GENERIC_ROUTES: Message = Message::new(
    "envoy.extensions.filters.network.generic_proxy.v3.RouteConfiguration",
    &[
        one("routes", 2, &MATCHER),
        many("virtual_hosts", 3, &GENERIC_HOST),
    ],
);

static GENERIC_HOST: Message = Message::new(
    "envoy.extensions.filters.network.generic_proxy.v3.VirtualHost",
    &[one("routes", 3, &MATCHER)],
);

static GENERIC_ROUTE_ACTION: Message = Message::new(
    "envoy.extensions.filters.network.generic_proxy.action.v3.RouteAction",
    &[
        needs_cluster("cluster", 1),
        one("weighted_clusters", 2, &WEIGHTED_CLUSTER),
    ],
);
