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

static CUSTOM_CLUSTER_TYPE: Message = Message::new(
    "envoy.config.cluster.v3.Cluster.CustomClusterType",
    &[any("typed_config", 2)],
);

static TRANSPORT_SOCKET_MATCH: Message = Message::new(
    "envoy.config.cluster.v3.Cluster.TransportSocketMatch",
    &[one("transport_socket", 3, &TRANSPORT_SOCKET)],
);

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

static AGGREGATE: Message = Message::new(
    "envoy.extensions.clusters.aggregate.v3.ClusterConfig",
    &[repeated(needs_cluster("clusters", 1))],
);

static COMPOSITE: Message = Message::new(
    "envoy.extensions.clusters.composite.v3.ClusterConfig",
    &[many("clusters", 1, &COMPOSITE_ENTRY)],
);

static COMPOSITE_ENTRY: Message = Message::new(
    "envoy.extensions.clusters.composite.v3.ClusterConfig.ClusterEntry",
    &[needs_cluster("name", 1)],
);

static MCP_MULTICLUSTER: Message = Message::new(
    "envoy.extensions.clusters.mcp_multicluster.v3.ClusterConfig",
    &[many("servers", 1, &MCP_BACKEND)],
);

static MCP_BACKEND: Message = Message::new(
    "envoy.extensions.clusters.mcp_multicluster.v3.ClusterConfig.McpBackend",
    &[one("mcp_cluster", 2, &MCP_CLUSTER)],
);

static MCP_CLUSTER: Message = Message::new(
    "envoy.extensions.clusters.mcp_multicluster.v3.ClusterConfig.McpCluster",
    &[needs_cluster("cluster", 1)],
);

static HTTP_PROTOCOL_OPTIONS: Message = Message::new(
    "envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
    &[
        many("http_filters", 6, &HTTP_FILTER),
        many("request_mirror_policies", 9, &REQUEST_MIRROR_POLICY),
    ],
);

pub(super) static CLUSTER_LOAD_ASSIGNMENT: Message = Message::new(
    "envoy.config.endpoint.v3.ClusterLoadAssignment",
    &[many("endpoints", 2, &LOCALITY_LB_ENDPOINTS)],
);

static LOCALITY_LB_ENDPOINTS: Message = Message::new(
    "envoy.config.endpoint.v3.LocalityLbEndpoints",
    &[
        many("lb_endpoints", 2, &LB_ENDPOINT),
        one("leds_cluster_locality_config", 8, &LEDS),
    ],
);

pub(super) static LB_ENDPOINT_COLLECTION: Message = Message::new(
    "envoy.config.endpoint.v3.LbEndpointCollection",
    &[many("entries", 1, &COLLECTION_ENTRY)],
);

static COLLECTION_ENTRY: Message = Message::new(
    "xds.core.v3.CollectionEntry",
    &[one("inline_entry", 2, &INLINE_ENTRY)],
);

static INLINE_ENTRY: Message = Message::new(
    "xds.core.v3.CollectionEntry.InlineEntry",
    &[any("resource", 3)],
);

pub(super) static LB_ENDPOINT: Message = Message::new(
    "envoy.config.endpoint.v3.LbEndpoint",
    &[one("endpoint", 1, &HOST)],
);

static HOST: Message = Message::new(
    "envoy.config.endpoint.v3.Endpoint",
    &[
        one("address", 1, &ADDRESS),
        many("additional_addresses", 4, &ADDITIONAL_ADDRESS),
    ],
);

static ADDITIONAL_ADDRESS: Message = Message::new(
    "envoy.config.endpoint.v3.Endpoint.AdditionalAddress",
    &[one("address", 1, &ADDRESS)],
);

static ADDRESS: Message = Message::new(
    "envoy.config.core.v3.Address",
    &[one("envoy_internal_address", 3, &INTERNAL_ADDRESS)],
);

/// Soft, because the listener can be in the bootstrap, and the cluster warms without it.
static INTERNAL_ADDRESS: Message = Message::new(
    "envoy.config.core.v3.EnvoyInternalAddress",
    &[field(
        "server_listener_name",
        1,
        Holds::Name(const { &LISTENER }, Strength::Soft),
    )],
);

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
