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

static THRIFT_PROXY: Message = Message {
    name: "envoy.extensions.filters.network.thrift_proxy.v3.ThriftProxy",
    fields: &[
        one("route_config", 4, &THRIFT_ROUTES),
        many("thrift_filters", 5, &THRIFT_FILTER),
        many("access_log", 9, &ACCESS_LOG),
    ],
    discovers: None,
};

static THRIFT_ROUTES: Message = Message {
    name: "envoy.extensions.filters.network.thrift_proxy.v3.RouteConfiguration",
    fields: &[many("routes", 2, &THRIFT_ROUTE)],
    discovers: None,
};

static THRIFT_ROUTE: Message = Message {
    name: "envoy.extensions.filters.network.thrift_proxy.v3.Route",
    fields: &[one("route", 2, &THRIFT_ROUTE_ACTION)],
    discovers: None,
};

static THRIFT_ROUTE_ACTION: Message = Message {
    name: "envoy.extensions.filters.network.thrift_proxy.v3.RouteAction",
    fields: &[
        needs_cluster("cluster", 1),
        one("weighted_clusters", 2, &THRIFT_WEIGHTED_CLUSTER),
        many("request_mirror_policies", 7, &THRIFT_MIRROR_POLICY),
    ],
    discovers: None,
};

static THRIFT_WEIGHTED_CLUSTER: Message = Message {
    name: "envoy.extensions.filters.network.thrift_proxy.v3.WeightedCluster",
    fields: &[many("clusters", 1, &THRIFT_CLUSTER_WEIGHT)],
    discovers: None,
};

static THRIFT_CLUSTER_WEIGHT: Message = Message {
    name: "envoy.extensions.filters.network.thrift_proxy.v3.WeightedCluster.ClusterWeight",
    fields: &[needs_cluster("name", 1)],
    discovers: None,
};

static THRIFT_MIRROR_POLICY: Message = Message {
    name: "envoy.extensions.filters.network.thrift_proxy.v3.RouteAction.RequestMirrorPolicy",
    fields: &[needs_cluster("cluster", 1)],
    discovers: None,
};

static THRIFT_FILTER: Message = Message {
    name: "envoy.extensions.filters.network.thrift_proxy.v3.ThriftFilter",
    fields: &[any("typed_config", 3)],
    discovers: None,
};

static THRIFT_RATE_LIMIT: Message = Message {
    name: "envoy.extensions.filters.network.thrift_proxy.filters.ratelimit.v3.RateLimit",
    fields: &[
        one("rate_limit_service", 5, &RATE_LIMIT_SERVICE).needed_if(At("failure_mode_deny", 4))
    ],
    discovers: None,
};

static REDIS_PROXY: Message = Message {
    name: "envoy.extensions.filters.network.redis_proxy.v3.RedisProxy",
    fields: &[
        one("prefix_routes", 5, &REDIS_ROUTES),
        one("external_auth_provider", 10, &REDIS_AUTH),
    ],
    discovers: None,
};

static REDIS_ROUTES: Message = Message {
    name: "envoy.extensions.filters.network.redis_proxy.v3.RedisProxy.PrefixRoutes",
    fields: &[
        many("routes", 1, &REDIS_ROUTE),
        one("catch_all_route", 4, &REDIS_ROUTE),
    ],
    discovers: None,
};

static REDIS_ROUTE: Message = Message {
    name: "envoy.extensions.filters.network.redis_proxy.v3.RedisProxy.PrefixRoutes.Route",
    fields: &[
        needs_cluster("cluster", 3),
        many("request_mirror_policy", 4, &REDIS_MIRROR_POLICY),
        one("read_command_policy", 6, &REDIS_READ_POLICY),
    ],
    discovers: None,
};

static REDIS_MIRROR_POLICY: Message = Message {
    name: "envoy.extensions.filters.network.redis_proxy.v3.RedisProxy.PrefixRoutes.Route.RequestMirrorPolicy",
    fields: &[needs_cluster("cluster", 1)],
    discovers: None,
};

static REDIS_READ_POLICY: Message = Message {
    name: "envoy.extensions.filters.network.redis_proxy.v3.RedisProxy.PrefixRoutes.Route.ReadCommandPolicy",
    fields: &[needs_cluster("cluster", 1)],
    discovers: None,
};

static REDIS_AUTH: Message = Message {
    name: "envoy.extensions.filters.network.redis_proxy.v3.RedisExternalAuthProvider",
    fields: &[one("grpc_service", 1, &GRPC_SERVICE).needed()],
    discovers: None,
};

static DUBBO_PROXY: Message = Message {
    name: "envoy.extensions.filters.network.dubbo_proxy.v3.DubboProxy",
    fields: &[
        many("route_config", 4, &DUBBO_ROUTES),
        one("multiple_route_config", 7, &DUBBO_MULTIPLE_ROUTES),
    ],
    discovers: None,
};

static DUBBO_MULTIPLE_ROUTES: Message = Message {
    name: "envoy.extensions.filters.network.dubbo_proxy.v3.MultipleRouteConfiguration",
    fields: &[many("route_config", 4, &DUBBO_ROUTES)],
    discovers: None,
};

static DUBBO_ROUTES: Message = Message {
    name: "envoy.extensions.filters.network.dubbo_proxy.v3.RouteConfiguration",
    fields: &[many("routes", 5, &DUBBO_ROUTE)],
    discovers: None,
};

static DUBBO_ROUTE: Message = Message {
    name: "envoy.extensions.filters.network.dubbo_proxy.v3.Route",
    fields: &[one("route", 2, &DUBBO_ROUTE_ACTION)],
    discovers: None,
};

static DUBBO_ROUTE_ACTION: Message = Message {
    name: "envoy.extensions.filters.network.dubbo_proxy.v3.RouteAction",
    fields: &[
        needs_cluster("cluster", 1),
        one("weighted_clusters", 2, &WEIGHTED_CLUSTER),
    ],
    discovers: None,
};

static GENERIC_PROXY: Message = Message {
    name: "envoy.extensions.filters.network.generic_proxy.v3.GenericProxy",
    fields: &[
        one("route_config", 4, &GENERIC_ROUTES),
        many("filters", 5, &TYPED_EXTENSION_CONFIG),
        one("tracing", 6, &super::listener::TRACING),
        many("access_log", 7, &ACCESS_LOG),
    ],
    discovers: None,
};

static GENERIC_ROUTES: Message = Message {
    name: "envoy.extensions.filters.network.generic_proxy.v3.RouteConfiguration",
    fields: &[
        one("routes", 2, &MATCHER),
        many("virtual_hosts", 3, &GENERIC_HOST),
    ],
    discovers: None,
};

static GENERIC_HOST: Message = Message {
    name: "envoy.extensions.filters.network.generic_proxy.v3.VirtualHost",
    fields: &[one("routes", 3, &MATCHER)],
    discovers: None,
};

static GENERIC_ROUTE_ACTION: Message = Message {
    name: "envoy.extensions.filters.network.generic_proxy.action.v3.RouteAction",
    fields: &[
        needs_cluster("cluster", 1),
        one("weighted_clusters", 2, &WEIGHTED_CLUSTER),
    ],
    discovers: None,
};
