//! Clusters and their endpoints.

use portolan_core::well_known::{ENDPOINT, LISTENER, LOCALITY_ENDPOINT};
use portolan_core::{Strength, TypeUrl};

use super::listener::HTTP_FILTER;
use super::matching::{EXTENSION_SOURCE, MATCHER, TYPED_EXTENSION_CONFIG};
use super::route::REQUEST_MIRROR_POLICY;
use super::tls::TRANSPORT_SOCKET;
use super::{
    At, Discovers, Holds, Message, Unnamed, any, any_by_key, field, many, needs_cluster, one,
    repeated,
};

/// A list collection of endpoints. All others are globs.
pub(crate) const ENDPOINT_LIST: TypeUrl =
    TypeUrl::from_static("type.googleapis.com/envoy.config.endpoint.v3.LbEndpointCollection");

/// `DiscoveryType.EDS`.
const EDS: u64 = 3;

pub(super) static CLUSTER: Message = Message {
    name: "envoy.config.cluster.v3.Cluster",
    fields: &[
        one("cluster_type", 38, &CUSTOM_CLUSTER_TYPE),
        one("load_assignment", 33, &CLUSTER_LOAD_ASSIGNMENT),
        one("transport_socket", 24, &TRANSPORT_SOCKET),
        many("transport_socket_matches", 43, &TRANSPORT_SOCKET_MATCH),
        one("transport_socket_matcher", 59, &MATCHER),
        any_by_key("typed_extension_protocol_options", 36),
        many("filters", 40, &FILTER),
        one("upstream_config", 48, &TYPED_EXTENSION_CONFIG),
    ],
    discovers: Some(
        Discovers::new(
            ENDPOINT,
            &[At("eds_cluster_config", 3), At("eds_config", 1)],
            &[At("eds_cluster_config", 3), At("service_name", 2)],
            "eds_cluster_config.service_name",
        )
        .or(Unnamed::Namesake(At("name", 1)))
        .only_if(At("type", 2), EDS),
    ),
};

pub(super) const IN_ANY: &[&Message] = &[
    &AGGREGATE,
    &COMPOSITE,
    &MCP_MULTICLUSTER,
    &HTTP_PROTOCOL_OPTIONS,
    &LB_ENDPOINT,
];

static CUSTOM_CLUSTER_TYPE: Message = Message {
    name: "envoy.config.cluster.v3.Cluster.CustomClusterType",
    fields: &[any("typed_config", 2)],
    discovers: None,
};

static TRANSPORT_SOCKET_MATCH: Message = Message {
    name: "envoy.config.cluster.v3.Cluster.TransportSocketMatch",
    fields: &[one("transport_socket", 3, &TRANSPORT_SOCKET)],
    discovers: None,
};

static FILTER: Message = Message {
    name: "envoy.config.cluster.v3.Filter",
    fields: &[
        any("typed_config", 2),
        one("config_discovery", 3, &EXTENSION_SOURCE),
    ],
    discovers: Some(Discovers::extension(
        &[At("config_discovery", 3), At("config_source", 1)],
        &[At("config_discovery", 3), At("default_config", 2)],
    )),
};

static AGGREGATE: Message = Message {
    name: "envoy.extensions.clusters.aggregate.v3.ClusterConfig",
    fields: &[repeated(needs_cluster("clusters", 1))],
    discovers: None,
};

static COMPOSITE: Message = Message {
    name: "envoy.extensions.clusters.composite.v3.ClusterConfig",
    fields: &[many("clusters", 1, &COMPOSITE_ENTRY)],
    discovers: None,
};

static COMPOSITE_ENTRY: Message = Message {
    name: "envoy.extensions.clusters.composite.v3.ClusterConfig.ClusterEntry",
    fields: &[needs_cluster("name", 1)],
    discovers: None,
};

static MCP_MULTICLUSTER: Message = Message {
    name: "envoy.extensions.clusters.mcp_multicluster.v3.ClusterConfig",
    fields: &[many("servers", 1, &MCP_BACKEND)],
    discovers: None,
};

static MCP_BACKEND: Message = Message {
    name: "envoy.extensions.clusters.mcp_multicluster.v3.ClusterConfig.McpBackend",
    fields: &[one("mcp_cluster", 2, &MCP_CLUSTER)],
    discovers: None,
};

static MCP_CLUSTER: Message = Message {
    name: "envoy.extensions.clusters.mcp_multicluster.v3.ClusterConfig.McpCluster",
    fields: &[needs_cluster("cluster", 1)],
    discovers: None,
};

static HTTP_PROTOCOL_OPTIONS: Message = Message {
    name: "envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
    fields: &[
        many("http_filters", 6, &HTTP_FILTER),
        many("request_mirror_policies", 9, &REQUEST_MIRROR_POLICY),
    ],
    discovers: None,
};

pub(super) static CLUSTER_LOAD_ASSIGNMENT: Message = Message {
    name: "envoy.config.endpoint.v3.ClusterLoadAssignment",
    fields: &[many("endpoints", 2, &LOCALITY_LB_ENDPOINTS)],
    discovers: None,
};

static LOCALITY_LB_ENDPOINTS: Message = Message {
    name: "envoy.config.endpoint.v3.LocalityLbEndpoints",
    fields: &[
        many("lb_endpoints", 2, &LB_ENDPOINT),
        one("leds_cluster_locality_config", 8, &LEDS),
    ],
    discovers: None,
};

pub(super) static LB_ENDPOINT_COLLECTION: Message = Message {
    name: "envoy.config.endpoint.v3.LbEndpointCollection",
    fields: &[many("entries", 1, &COLLECTION_ENTRY)],
    discovers: None,
};

static COLLECTION_ENTRY: Message = Message {
    name: "xds.core.v3.CollectionEntry",
    fields: &[one("inline_entry", 2, &INLINE_ENTRY)],
    discovers: None,
};

static INLINE_ENTRY: Message = Message {
    name: "xds.core.v3.CollectionEntry.InlineEntry",
    fields: &[any("resource", 3)],
    discovers: None,
};

pub(super) static LB_ENDPOINT: Message = Message {
    name: "envoy.config.endpoint.v3.LbEndpoint",
    fields: &[one("endpoint", 1, &HOST)],
    discovers: None,
};

static HOST: Message = Message {
    name: "envoy.config.endpoint.v3.Endpoint",
    fields: &[
        one("address", 1, &ADDRESS),
        many("additional_addresses", 4, &ADDITIONAL_ADDRESS),
    ],
    discovers: None,
};

static ADDITIONAL_ADDRESS: Message = Message {
    name: "envoy.config.endpoint.v3.Endpoint.AdditionalAddress",
    fields: &[one("address", 1, &ADDRESS)],
    discovers: None,
};

static ADDRESS: Message = Message {
    name: "envoy.config.core.v3.Address",
    fields: &[one("envoy_internal_address", 3, &INTERNAL_ADDRESS)],
    discovers: None,
};

/// Soft, because the listener can be in the bootstrap, and the cluster warms without it.
static INTERNAL_ADDRESS: Message = Message {
    name: "envoy.config.core.v3.EnvoyInternalAddress",
    fields: &[field(
        "server_listener_name",
        1,
        Holds::Name(LISTENER, Strength::Soft),
    )],
    discovers: None,
};

static LEDS: Message = Message {
    name: "envoy.config.endpoint.v3.LedsClusterLocalityConfig",
    fields: &[],
    discovers: Some(
        Discovers::new(
            LOCALITY_ENDPOINT,
            &[At("leds_config", 1)],
            &[At("leds_collection_name", 2)],
            "leds_collection_name",
        )
        .or_list(const { &ENDPOINT_LIST }),
    ),
};
