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

pub(super) static SCOPED_ROUTE_CONFIGURATION: Message = Message {
    name: "envoy.config.route.v3.ScopedRouteConfiguration",
    fields: &[
        field(
            "route_configuration_name",
            2,
            Holds::Name(ROUTE_TABLE, Strength::Hard),
        ),
        one("route_configuration", 5, &ROUTE_CONFIGURATION),
    ],
    discovers: None,
};

pub(crate) static VIRTUAL_HOST: Message = Message {
    name: "envoy.config.route.v3.VirtualHost",
    fields: &[
        many("routes", 3, &ROUTE),
        one("matcher", 21, &MATCHER),
        many("request_mirror_policies", 22, &REQUEST_MIRROR_POLICY),
        any_by_key("typed_per_filter_config", 15),
        many("route_specifiers", 26, &TYPED_EXTENSION_CONFIG),
    ],
    discovers: None,
};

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

pub(crate) static ROUTE: Message = Message {
    name: "envoy.config.route.v3.Route",
    fields: &[
        one("route", 2, &ROUTE_ACTION),
        any_by_key("typed_per_filter_config", 13),
        many("route_specifiers", 21, &TYPED_EXTENSION_CONFIG),
    ],
    discovers: None,
};

static ROUTE_LIST: Message = Message {
    name: "envoy.config.route.v3.RouteList",
    fields: &[many("routes", 1, &ROUTE)],
    discovers: None,
};

pub(crate) static ROUTE_ACTION: Message = Message {
    name: "envoy.config.route.v3.RouteAction",
    fields: &[
        needs_cluster("cluster", 1),
        one("weighted_clusters", 3, &WEIGHTED_CLUSTER),
        one(
            "inline_cluster_specifier_plugin",
            39,
            &CLUSTER_SPECIFIER_PLUGIN,
        ),
        many("request_mirror_policies", 30, &REQUEST_MIRROR_POLICY),
    ],
    discovers: None,
};

pub(super) static WEIGHTED_CLUSTER: Message = Message {
    name: "envoy.config.route.v3.WeightedCluster",
    fields: &[many("clusters", 1, &CLUSTER_WEIGHT)],
    discovers: None,
};

/// Includes clusters with weight 0, because the weight can change at run time, and clients check them as well.
pub(crate) static CLUSTER_WEIGHT: Message = Message {
    name: "envoy.config.route.v3.WeightedCluster.ClusterWeight",
    fields: &[
        needs_cluster("name", 1),
        any_by_key("typed_per_filter_config", 10),
    ],
    discovers: None,
};

pub(crate) static REQUEST_MIRROR_POLICY: Message = Message {
    name: "envoy.config.route.v3.RouteAction.RequestMirrorPolicy",
    fields: &[needs_cluster("cluster", 1)],
    discovers: None,
};

pub(crate) static CLUSTER_SPECIFIER_PLUGIN: Message = Message {
    name: "envoy.config.route.v3.ClusterSpecifierPlugin",
    fields: &[one("extension", 1, &TYPED_EXTENSION_CONFIG)],
    discovers: None,
};

static LUA_CLUSTER_SPECIFIER: Message = Message {
    name: "envoy.extensions.router.cluster_specifiers.lua.v3.LuaConfig",
    fields: &[uses_cluster("default_cluster", 2)],
    discovers: None,
};

static MATCHER_CLUSTER_SPECIFIER: Message = Message {
    name: "envoy.extensions.router.cluster_specifiers.matcher.v3.MatcherClusterSpecifier",
    fields: &[one("cluster_matcher", 1, &MATCHER)],
    discovers: None,
};

static CLUSTER_ACTION: Message = Message {
    name: "envoy.extensions.router.cluster_specifiers.matcher.v3.ClusterAction",
    fields: &[uses_cluster("cluster", 1)],
    discovers: None,
};

/// Sends each attempt of a request to the next group. Envoy validates these clusters like those of `weighted_clusters`.
pub(crate) static PRIORITY_GROUPS: Message = Message {
    name: "envoy.extensions.router.cluster_specifiers.priority_group.v3.PriorityGroupClusterSpecifier",
    fields: &[many(GROUPS.0, GROUPS.1, &PRIORITY_GROUP)],
    discovers: None,
};

static PRIORITY_GROUP: Message = Message {
    name: "envoy.extensions.router.cluster_specifiers.priority_group.v3.PriorityGroup",
    fields: &[many(GROUP_MEMBERS.0, GROUP_MEMBERS.1, &GROUP_MEMBER)],
    discovers: None,
};

/// Its fields have the same numbers as the name and the weight of a [`CLUSTER_WEIGHT`].
static GROUP_MEMBER: Message = Message {
    name: "envoy.extensions.router.cluster_specifiers.priority_group.v3.ClusterWeight",
    fields: &[needs_cluster("cluster_name", 1)],
    discovers: None,
};

pub(crate) const GROUPS: At = At("priority_groups", 1);
/// With this field, a filter can replace the groups of a request.
pub(crate) const GROUP_OVERRIDES: At = At("override_metadata_namespace", 2);
pub(crate) const GROUP_MEMBERS: At = At("clusters", 2);

/// The path from a `ClusterSpecifierPlugin` to its `Any`.
pub(crate) const PLUGIN_CONFIG: [At; 2] = [At("extension", 1), At("typed_config", 2)];

/// The configuration of a filter for a route, and whether it is enabled.
static FILTER_CONFIG: Message = Message {
    name: "envoy.config.route.v3.FilterConfig",
    fields: &[any("config", 1)],
    discovers: None,
};
