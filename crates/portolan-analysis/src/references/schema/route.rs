//! Route configurations, scoped routes and virtual hosts.

use portolan_core::Strength;
use portolan_core::well_known::{ROUTE as ROUTE_TABLE, VIRTUAL_HOST as HOST};

use super::matching::{MATCHER, TYPED_EXTENSION_CONFIG};
use super::{
    At, Discovers, Holds, Message, any, any_by_key, field, many, needs_cluster, one, uses_cluster,
};

pub(crate) static ROUTE_CONFIGURATION: Message = Message {
    name: "envoy.config.route.v3.RouteConfiguration",
    fields: &[
        many("virtual_hosts", 2, &VIRTUAL_HOST),
        many("cluster_specifier_plugins", 12, &CLUSTER_SPECIFIER_PLUGIN),
        many("request_mirror_policies", 13, &REQUEST_MIRROR_POLICY),
        any_by_key("typed_per_filter_config", 16),
        many("route_specifiers", 19, &TYPED_EXTENSION_CONFIG),
    ],
    // The names of all virtual hosts start with the name of the route configuration.
    discovers: Some(
        Discovers::new(
            HOST,
            &[At("vhds", 9), At("config_source", 1)],
            &[At("name", 1)],
            "vhds",
        )
        .with_suffix("/"),
    ),
};

pub(super) static SCOPED_ROUTE_CONFIGURATION: Message = Message::new(
    "envoy.config.route.v3.ScopedRouteConfiguration",
    &[
        field(
            "route_configuration_name",
            2,
            Holds::Name(const { &ROUTE_TABLE }, Strength::Hard),
        ),
        one("route_configuration", 5, &ROUTE_CONFIGURATION),
    ],
);

pub(crate) static VIRTUAL_HOST: Message = Message::new(
    "envoy.config.route.v3.VirtualHost",
    &[
        many("routes", 3, &ROUTE),
        one("matcher", 21, &MATCHER),
        many("request_mirror_policies", 22, &REQUEST_MIRROR_POLICY),
        any_by_key("typed_per_filter_config", 15),
        many("route_specifiers", 26, &TYPED_EXTENSION_CONFIG),
    ],
);

/// If a virtual host uses a match tree, its routes are in an `Any`.
pub(super) const IN_ANY: &[&Message] = &[
    &ROUTE,
    &ROUTE_LIST,
    &FILTER_CONFIG,
    &LUA_CLUSTER_SPECIFIER,
    &MATCHER_CLUSTER_SPECIFIER,
    &CLUSTER_ACTION,
    &PRIORITY_GROUPS,
];

pub(crate) static ROUTE: Message = Message::new(
    "envoy.config.route.v3.Route",
    &[
        one("route", 2, &ROUTE_ACTION),
        any_by_key("typed_per_filter_config", 13),
        many("route_specifiers", 21, &TYPED_EXTENSION_CONFIG),
    ],
);

static ROUTE_LIST: Message = Message::new(
    "envoy.config.route.v3.RouteList",
    &[many("routes", 1, &ROUTE)],
);

pub(crate) static ROUTE_ACTION: Message = Message::new(
    "envoy.config.route.v3.RouteAction",
    &[
        needs_cluster("cluster", 1),
        one("weighted_clusters", 3, &WEIGHTED_CLUSTER),
        one(
            "inline_cluster_specifier_plugin",
            39,
            &CLUSTER_SPECIFIER_PLUGIN,
        ),
        many("request_mirror_policies", 30, &REQUEST_MIRROR_POLICY),
    ],
);

pub(super) static WEIGHTED_CLUSTER: Message = Message::new(
    "envoy.config.route.v3.WeightedCluster",
    &[many("clusters", 1, &CLUSTER_WEIGHT)],
);

/// Includes clusters with weight 0, because the weight can change at run time, and clients check them as well.
pub(crate) static CLUSTER_WEIGHT: Message = Message::new(
    "envoy.config.route.v3.WeightedCluster.ClusterWeight",
    &[
        needs_cluster("name", 1),
        any_by_key("typed_per_filter_config", 10),
    ],
);

pub(crate) static REQUEST_MIRROR_POLICY: Message = Message::new(
    "envoy.config.route.v3.RouteAction.RequestMirrorPolicy",
    &[needs_cluster("cluster", 1)],
);

pub(crate) static CLUSTER_SPECIFIER_PLUGIN: Message = Message::new(
    "envoy.config.route.v3.ClusterSpecifierPlugin",
    &[one("extension", 1, &TYPED_EXTENSION_CONFIG)],
);

static LUA_CLUSTER_SPECIFIER: Message = Message::new(
    "envoy.extensions.router.cluster_specifiers.lua.v3.LuaConfig",
    &[uses_cluster("default_cluster", 2)],
);

static MATCHER_CLUSTER_SPECIFIER: Message = Message::new(
    "envoy.extensions.router.cluster_specifiers.matcher.v3.MatcherClusterSpecifier",
    &[one("cluster_matcher", 1, &MATCHER)],
);

static CLUSTER_ACTION: Message = Message::new(
    "envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction",
    &[uses_cluster("cluster", 1)],
);

/// Sends each attempt of a request to the next group. Envoy validates these clusters like those of `weighted_clusters`.
pub(crate) static PRIORITY_GROUPS: Message = Message::new(
    "envoy.extensions.router.cluster_specifiers.priority_group.v3.PriorityGroupClusterSpecifier",
    &[many(GROUPS.0, GROUPS.1, &PRIORITY_GROUP)],
);

static PRIORITY_GROUP: Message = Message::new(
    "envoy.extensions.router.cluster_specifiers.priority_group.v3.PriorityGroup",
    &[many(GROUP_MEMBERS.0, GROUP_MEMBERS.1, &GROUP_MEMBER)],
);

/// Its fields have the same numbers as the name and the weight of a [`CLUSTER_WEIGHT`].
static GROUP_MEMBER: Message = Message::new(
    "envoy.extensions.router.cluster_specifiers.priority_group.v3.ClusterWeight",
    &[needs_cluster("cluster_name", 1)],
);

pub(crate) const GROUPS: At = At("priority_groups", 1);
/// With this field, a filter can replace the groups of a request.
pub(crate) const GROUP_OVERRIDES: At = At("override_metadata_namespace", 2);
pub(crate) const GROUP_MEMBERS: At = At("clusters", 2);

/// The path from a `ClusterSpecifierPlugin` to its `Any`.
pub(crate) const PLUGIN_CONFIG: [At; 2] = [At("extension", 1), At("typed_config", 2)];

/// The configuration of a filter for a route, and whether it is enabled.
static FILTER_CONFIG: Message =
    Message::new("envoy.config.route.v3.FilterConfig", &[any("config", 1)]);
