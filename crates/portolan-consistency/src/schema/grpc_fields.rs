//! The fields that gRPC reads. It applies no `validate.rules`, so no value of another field can make it NACK a resource.
//!
//! A field counts as read if any implementation reads it, even if only to reject its presence. When gRPC adopts a field, add it here.
//! The `other-clients rules` gate gives invalid values in unread fields to grpcio and grpc-go.

use portolan_core::internal::protobuf::put_field;
use portolan_core::internal::protobuf::{self, Value};
use portolan_resources::reflect::HTTP_FILTERS;

use super::location::Location;
use super::messages::message_of;
use super::plan::{Holds, Message};
use super::structure::{Body, NamedField};
use super::walk::MAX_DEPTH;
use crate::audience::Audience;

const LISTENER: &str = "envoy.config.listener.v3.Listener";
const ANY_URL: NamedField = NamedField("type_url", 1);
const ANY_VALUE: NamedField = NamedField("value", 2);

/// The packages of the filters that at least one implementation has, if only as an experiment.
pub(super) const ON_BOTH_SIDES: [&str; 6] = [
    "router",
    "composite",
    "matching",
    "ext_authz",
    "ext_proc",
    "rate_limit_quota",
];
pub(super) const ONLY_ON_CLIENTS: [&str; 3] = ["fault", "gcp_authn", "stateful_session"];
pub(super) const ONLY_ON_SERVERS: [&str; 1] = ["rbac"];

/// The fields and oneofs that gRPC reads, by message. A message without an entry keeps all its rules.
#[rustfmt::skip]
const READ: &[(&str, &[&str])] = &[
    ("envoy.config.listener.v3.Listener", &[
        "name", "address", "filter_chains", "default_filter_chain", "listener_filters", "use_original_dst",
        "traffic_direction", "api_listener",
    ]),
    ("envoy.config.listener.v3.FilterChain", &["name", "filter_chain_match", "filters", "transport_socket"]),
    ("envoy.config.listener.v3.FilterChainMatch", &[
        "destination_port", "prefix_ranges", "source_type", "source_prefix_ranges", "source_ports", "server_names",
        "transport_protocol", "application_protocols",
    ]),
    ("envoy.config.core.v3.SocketAddress", &[
        "protocol", "address", "port_specifier", "port_value", "named_port", "resolver_name",
    ]),
    ("envoy.config.core.v3.HttpProtocolOptions", &["max_stream_duration", "idle_timeout"]),
    ("envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager", &[
        "route_specifier", "rds", "route_config", "scoped_routes", "http_filters", "common_http_protocol_options",
        "xff_num_trusted_hops", "original_ip_detection_extensions",
    ]),
    ("envoy.extensions.filters.http.router.v3.Router", &[]),
    ("envoy.extensions.filters.http.fault.v3.HTTPFault", &["delay", "abort", "max_active_faults"]),
    ("envoy.extensions.filters.http.rbac.v3.RBAC", &["rules"]),
    ("envoy.config.route.v3.RouteConfiguration", &["name", "virtual_hosts", "cluster_specifier_plugins"]),
    ("envoy.config.route.v3.VirtualHost", &["domains", "routes", "retry_policy", "typed_per_filter_config"]),
    ("envoy.config.route.v3.Route", &["match", "action", "route", "non_forwarding_action", "typed_per_filter_config"]),
    ("envoy.config.route.v3.RouteMatch", &[
        "path_specifier", "prefix", "path", "safe_regex", "path_separated_prefix", "path_match_policy",
        "connect_matcher", "case_sensitive", "headers", "query_parameters", "runtime_fraction",
    ]),
    ("envoy.config.route.v3.RouteAction", &[
        "cluster_specifier", "cluster", "cluster_header", "weighted_clusters", "cluster_specifier_plugin",
        "inline_cluster_specifier_plugin", "hash_policy", "retry_policy", "max_stream_duration", "auto_host_rewrite",
    ]),
    ("envoy.config.route.v3.RouteAction.HashPolicy", &["policy_specifier", "header", "filter_state", "terminal"]),
    ("envoy.config.route.v3.WeightedCluster", &["clusters"]),
    ("envoy.config.route.v3.WeightedCluster.ClusterWeight", &["name", "weight", "typed_per_filter_config"]),
    ("envoy.config.route.v3.RetryPolicy", &["retry_on", "num_retries", "retry_back_off"]),
    ("envoy.config.cluster.v3.Cluster", &[
        "name", "type", "cluster_type", "eds_cluster_config", "load_assignment", "lb_policy", "load_balancing_policy",
        "ring_hash_lb_config", "least_request_lb_config", "common_lb_config", "lrs_server",
        "lrs_report_endpoint_metrics", "circuit_breakers", "outlier_detection", "transport_socket",
        "transport_socket_matches", "metadata", "upstream_config",
    ]),
    ("envoy.config.cluster.v3.Cluster.CommonLbConfig", &["override_host_status"]),
    ("envoy.config.cluster.v3.CircuitBreakers.Thresholds", &["priority", "max_requests", "max_connections"]),
    ("envoy.config.cluster.v3.OutlierDetection", &[
        "interval", "base_ejection_time", "max_ejection_time", "max_ejection_percent", "enforcing_success_rate",
        "success_rate_minimum_hosts", "success_rate_request_volume", "success_rate_stdev_factor",
        "enforcing_failure_percentage", "failure_percentage_threshold", "failure_percentage_minimum_hosts",
        "failure_percentage_request_volume",
    ]),
    ("envoy.extensions.load_balancing_policies.maglev.v3.Maglev", &[]),
    ("envoy.extensions.load_balancing_policies.round_robin.v3.RoundRobin", &[]),
    ("envoy.config.endpoint.v3.ClusterLoadAssignment", &["cluster_name", "endpoints", "policy"]),
    ("envoy.config.endpoint.v3.ClusterLoadAssignment.Policy", &["drop_overloads"]),
    ("envoy.config.endpoint.v3.LocalityLbEndpoints", &[
        "locality", "lb_endpoints", "load_balancing_weight", "priority", "metadata",
    ]),
    ("envoy.config.endpoint.v3.Endpoint", &["address", "additional_addresses", "hostname"]),
    ("envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext", &[
        "common_tls_context", "sni", "auto_host_sni", "auto_sni_san_validation",
    ]),
    ("envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext", &[
        "common_tls_context", "require_client_certificate", "require_sni", "ocsp_staple_policy",
    ]),
    ("envoy.extensions.transport_sockets.tls.v3.CommonTlsContext", &[
        "tls_params", "custom_handshaker", "tls_certificates", "tls_certificate_sds_secret_configs",
        "tls_certificate_provider_instance", "tls_certificate_certificate_provider_instance", "validation_context",
        "combined_validation_context", "validation_context_sds_secret_config",
        "validation_context_certificate_provider", "validation_context_certificate_provider_instance",
    ]),
    ("envoy.extensions.transport_sockets.tls.v3.CommonTlsContext.CombinedCertificateValidationContext", &[
        "default_validation_context", "validation_context_certificate_provider_instance",
    ]),
    ("envoy.extensions.transport_sockets.tls.v3.CertificateValidationContext", &[
        "ca_certificate_provider_instance", "system_root_certs", "match_subject_alt_names", "verify_certificate_spki",
        "verify_certificate_hash", "require_signed_certificate_timestamp", "crl", "custom_validator_config",
    ]),
];

/// Names that gRPC reads only in other uses of their message: the enclosing message, and the field.
const UNREAD_BELOW: [(&str, &str); 2] = [
    ("envoy.config.cluster.v3.Cluster", "cluster_name"),
    ("envoy.config.cluster.v3.LoadBalancingPolicy.Policy", "name"),
];

/// Whether the audience reads this field, and each field around it.
pub(super) fn reads_location(audience: Audience, location: &Location<'_>) -> bool {
    if audience.is_envoy() {
        return true;
    }
    std::iter::successors(Some(location), |step| step.before).all(|step| {
        let (message, field) = step.field;
        let enclosing = step.before.map_or("", |before| before.field.0);
        reads(audience, message, field) && !UNREAD_BELOW.contains(&(enclosing, field))
    })
}

/// Whether the audience reads each field of a path from this message, up to the first `Any` or map.
pub(super) fn reads_path(audience: Audience, mut message: &'static Message, path: &str) -> bool {
    for step in path.split('.') {
        let name = step.split('[').next().unwrap_or_default();
        if !reads(audience, message.name, name) {
            return false;
        }
        let field = message.fields.iter().find(|field| field.name == name);
        match field.map(|field| field.holds) {
            Some(Holds::Message(inner)) if !inner.entry => message = inner,
            _ => break,
        }
    }
    true
}

/// An empty `field` stands for the message itself.
fn reads(audience: Audience, message: &str, field: &str) -> bool {
    if audience.is_envoy() {
        return true;
    }
    if is_filter_of_envoy(message) {
        return false;
    }
    if field.is_empty() {
        return true;
    }
    if audience == Audience::GrpcClient && message == LISTENER {
        return matches!(field, "name" | "api_listener");
    }
    let entry = READ.iter().find(|(name, _)| *name == message);
    entry.is_none_or(|(_, fields)| fields.contains(&field))
}

/// gRPC skips or NACKs such a filter by its type alone.
fn is_filter_of_envoy(message: &str) -> bool {
    let Some((package, _)) = message
        .strip_prefix(HTTP_FILTERS)
        .and_then(|rest| rest.split_once('.'))
    else {
        return false;
    };
    !ON_BOTH_SIDES.contains(&package)
        && !ONLY_ON_CLIENTS.contains(&package)
        && !ONLY_ON_SERVERS.contains(&package)
}

/// A copy of a resource without the fields that have rules and that the audience does not read. The other fields keep their paths.
pub(crate) fn without_unread(audience: Audience, type_url: &str, bytes: &[u8]) -> Vec<u8> {
    let plan = message_of(type_url);
    plan.and_then(|plan| pruned(audience, plan, bytes, 0))
        .unwrap_or_else(|| bytes.to_vec())
}

/// `None` if the message is malformed or too deep, and so must stay as it is.
fn pruned(audience: Audience, plan: &Message, bytes: &[u8], depth: usize) -> Option<Vec<u8>> {
    if depth > MAX_DEPTH {
        return None;
    }
    let mut out = Vec::new();
    for found in protobuf::fields(bytes).encoded() {
        let (number, value, encoded) = found.ok()?;
        let field = plan.find(number, 0).map(|at| &plan.fields[at]);
        if field.is_some_and(|field| !reads(audience, plan.name, field.name)) {
            continue;
        }
        let content = match (field.map(|field| field.holds), value) {
            (Some(Holds::Message(inner)), Value::Bytes(bytes)) => {
                pruned(audience, inner, bytes, depth + 1)
            }
            (Some(Holds::Any), Value::Bytes(bytes)) => {
                pruned_any(audience, Body::new(bytes), depth + 1)
            }
            _ => None,
        };
        match content {
            Some(content) => put_field(number, Value::Bytes(&content), &mut out),
            None => out.extend_from_slice(encoded),
        }
    }
    Some(out)
}

fn pruned_any(audience: Audience, any: Body<'_>, depth: usize) -> Option<Vec<u8>> {
    let url = any.text(ANY_URL);
    let content = pruned(
        audience,
        message_of(url)?,
        any.message(ANY_VALUE)?.as_bytes(),
        depth,
    )?;
    let mut out = Vec::new();
    put_field(ANY_URL.1, Value::Bytes(url.as_bytes()), &mut out);
    put_field(ANY_VALUE.1, Value::Bytes(&content), &mut out);
    Some(out)
}

#[cfg(test)]
mod tests {
    use prost_reflect::DescriptorPool;

    #[test]
    fn each_field_that_grpc_reads_is_in_the_schema() {
        let pool = DescriptorPool::decode(portolan_types::FILE_DESCRIPTOR_SET).unwrap();
        for (message, names) in super::READ {
            let described = pool.get_message_by_name(message).expect(message);
            for name in *names {
                let is_oneof = described.oneofs().any(|oneof| oneof.name() == *name);
                assert!(
                    is_oneof || described.get_field_by_name(name).is_some(),
                    "{message}.{name}"
                );
            }
        }
    }
}
