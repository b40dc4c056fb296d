//! The table of field numbers in `portolan-core`, for code that reads or writes encoded messages directly.

use std::fmt::Write as _;

use anyhow::{Context, Result};
use prost_reflect::DescriptorPool;

use crate::rust::{Files, HEADER};

/// The name of each module of the table, and its message.
#[rustfmt::skip]
const MESSAGES: &[(&str, &str)] = &[
    ("additional_address", "envoy.config.listener.v3.AdditionalAddress"),
    ("address", "envoy.config.core.v3.Address"),
    ("aggregate_cluster", "envoy.extensions.clusters.aggregate.v3.ClusterConfig"),
    ("any", "google.protobuf.Any"),
    ("api_listener", "envoy.config.listener.v3.ApiListener"),
    ("assignment", "envoy.config.endpoint.v3.ClusterLoadAssignment"),
    ("cluster", "envoy.config.cluster.v3.Cluster"),
    ("common_lb_config", "envoy.config.cluster.v3.Cluster.CommonLbConfig"),
    ("common_tls_context", "envoy.extensions.transport_sockets.tls.v3.CommonTlsContext"),
    ("config_source", "envoy.config.core.v3.ConfigSource"),
    ("custom_cluster_type", "envoy.config.cluster.v3.Cluster.CustomClusterType"),
    ("data_source", "envoy.config.core.v3.DataSource"),
    ("discovery_request", "envoy.service.discovery.v3.DiscoveryRequest"),
    ("duration", "google.protobuf.Duration"),
    ("eds_cluster_config", "envoy.config.cluster.v3.Cluster.EdsClusterConfig"),
    ("endpoint", "envoy.config.endpoint.v3.Endpoint"),
    ("endpoint_list", "envoy.config.endpoint.v3.LocalityLbEndpoints.LbEndpointList"),
    ("extension", "envoy.config.core.v3.Extension"),
    ("filter", "envoy.config.listener.v3.Filter"),
    ("filter_chain", "envoy.config.listener.v3.FilterChain"),
    ("filter_chain_match", "envoy.config.listener.v3.FilterChainMatch"),
    ("health_check", "envoy.config.core.v3.HealthCheck"),
    ("http_connection_manager", "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager"),
    ("http_rbac", "envoy.extensions.filters.http.rbac.v3.RBAC"),
    ("lb_endpoint", "envoy.config.endpoint.v3.LbEndpoint"),
    ("listener", "envoy.config.listener.v3.Listener"),
    ("load_balancing_policy", "envoy.config.cluster.v3.LoadBalancingPolicy"),
    ("locality_endpoints", "envoy.config.endpoint.v3.LocalityLbEndpoints"),
    ("node", "envoy.config.core.v3.Node"),
    ("policy", "envoy.config.cluster.v3.LoadBalancingPolicy.Policy"),
    ("route", "envoy.config.route.v3.Route"),
    ("route_configuration", "envoy.config.route.v3.RouteConfiguration"),
    ("secret", "envoy.extensions.transport_sockets.tls.v3.Secret"),
    ("socket_address", "envoy.config.core.v3.SocketAddress"),
    ("spiffe_validator", "envoy.extensions.transport_sockets.tls.v3.SPIFFECertValidatorConfig"),
    ("string_matcher", "envoy.type.matcher.v3.StringMatcher"),
    ("subject_alt_name_matcher", "envoy.extensions.transport_sockets.tls.v3.SubjectAltNameMatcher"),
    ("subset", "envoy.extensions.load_balancing_policies.subset.v3.Subset"),
    ("tls_certificate", "envoy.extensions.transport_sockets.tls.v3.TlsCertificate"),
    ("transport_socket", "envoy.config.core.v3.TransportSocket"),
    ("trust_domain", "envoy.extensions.transport_sockets.tls.v3.SPIFFECertValidatorConfig.TrustDomain"),
    ("typed_extension_config", "envoy.config.core.v3.TypedExtensionConfig"),
    ("typed_struct", "xds.type.v3.TypedStruct"),
    ("upstream_tls_context", "envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext"),
    ("validation_context", "envoy.extensions.transport_sockets.tls.v3.CertificateValidationContext"),
    ("value", "google.protobuf.Value"),
    ("virtual_host", "envoy.config.route.v3.VirtualHost"),
    ("zone_aware_lb_config", "envoy.config.cluster.v3.Cluster.CommonLbConfig.ZoneAwareLbConfig"),
];

pub(crate) fn generate(pool: &DescriptorPool) -> Result<Files> {
    let mut code = HEADER.to_owned();
    for (module, name) in MESSAGES {
        let message = pool
            .get_message_by_name(name)
            .with_context(|| format!("the schema has no message {name}"))?;
        writeln!(code, "\n/// `{name}`\npub mod {module} {{")?;
        for field in message.fields() {
            let constant = field.name().to_uppercase();
            writeln!(code, "    pub const {constant}: u32 = {};", field.number())?;
        }
        code.push_str("}\n");
    }
    let file = ("field_numbers.rs".to_owned(), code.into_bytes());
    Ok(Files::from([file]))
}
