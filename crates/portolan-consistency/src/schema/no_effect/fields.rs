//! The messages and fields that the rules read.

/// Declares a module for each message, with its full name and its fields. A test compares them with the schema.
macro_rules! messages {
    ($($module:ident $message:literal { $($constant:ident $field:literal $number:literal),* })*) => {
        $(pub(super) mod $module {
            use crate::schema::structure::Field;

            #[allow(dead_code, reason = "the rules reach some messages only through a field")]
            pub(in crate::schema) const TYPE: &str = $message;
            $(pub(in crate::schema) const $constant: Field = Field($field, $number);)*
        })*

        #[cfg(test)]
        const ALL: &[(&str, &str, u32)] = &[$($(($message, $field, $number),)*)*];
    };
}

messages! {
    any "google.protobuf.Any" { URL "type_url" 1, VALUE "value" 2 }
    entry "envoy.config.route.v3.Route.TypedPerFilterConfigEntry" { KEY "key" 1, VALUE "value" 2 }
    extension "envoy.config.core.v3.TypedExtensionConfig" { NAME "name" 1, CONFIG "typed_config" 2 }
    discovery "envoy.config.core.v3.ExtensionConfigSource" { TYPE_URLS "type_urls" 4 }
    envoy_grpc "envoy.config.core.v3.GrpcService.EnvoyGrpc" { CLUSTER "cluster_name" 1 }
    service_retries "envoy.config.core.v3.RetryPolicy" { RETRY_ON "retry_on" 3 }
    runtime_percent "envoy.config.core.v3.RuntimeFractionalPercent" { DEFAULT "default_value" 1 }
    percent "envoy.type.v3.FractionalPercent" { NUMERATOR "numerator" 1 }

    listener "envoy.config.listener.v3.Listener" {
        CHAINS "filter_chains" 3, V1 "deprecated_v1" 7, FILTERS "listener_filters" 9, UDP "udp_listener_config" 18,
        API "api_listener" 19, BINDS "bind_to_port" 26, MATCHER "filter_chain_matcher" 32
    }
    listener_v1 "envoy.config.listener.v3.Listener.DeprecatedV1" { BINDS "bind_to_port" 1 }
    api_listener "envoy.config.listener.v3.ApiListener" { MANAGER "api_listener" 1 }
    listener_filter "envoy.config.listener.v3.ListenerFilter" { CONFIG "typed_config" 3 }
    chain "envoy.config.listener.v3.FilterChain" { MATCH "filter_chain_match" 1 }
    chain_match "envoy.config.listener.v3.FilterChainMatch" { TRANSPORT "transport_protocol" 9, SERVER_NAMES "server_names" 11 }
    network_filter "envoy.config.listener.v3.Filter" { DISCOVERY "config_discovery" 5 }
    server_tls "envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext" {
        COMMON "common_tls_context" 1, REQUIRES_CERTIFICATE "require_client_certificate" 2
    }
    common_tls "envoy.extensions.transport_sockets.tls.v3.CommonTlsContext" {
        INLINE "validation_context" 3, SDS "validation_context_sds_secret_config" 7, COMBINED "combined_validation_context" 8,
        PROVIDER "validation_context_certificate_provider" 10, INSTANCE "validation_context_certificate_provider_instance" 12,
        HANDSHAKER "custom_handshaker" 13
    }
    validation "envoy.extensions.transport_sockets.tls.v3.CertificateValidationContext" {
        TRUST_MODE "trust_chain_verification" 10, DIRECTORY "watched_directory" 11, ONLY_LEAF_CRL "only_verify_leaf_cert_crl" 14,
        DEPTH "max_verify_depth" 16, SYSTEM_ROOTS "system_root_certs" 17
    }

    manager "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager" {
        RDS "rds" 3, ROUTES "route_config" 4, SCOPES "scoped_routes" 31
    }
    rds "envoy.extensions.filters.network.http_connection_manager.v3.Rds" { NAME "route_config_name" 2 }
    http_filter "envoy.extensions.filters.network.http_connection_manager.v3.HttpFilter" {
        NAME "name" 1, CONFIG "typed_config" 4, DISCOVERY "config_discovery" 5
    }
    discovered_delegate "envoy.extensions.filters.http.composite.v3.DynamicConfig" { NAME "name" 1, DISCOVERY "config_discovery" 2 }
    local_limit "envoy.extensions.filters.http.local_ratelimit.v3.LocalRateLimit" {
        BUCKET "token_bucket" 3, ENABLED "filter_enabled" 4, ENFORCED "filter_enforced" 5
    }
    jwt "envoy.extensions.filters.http.jwt_authn.v3.JwtAuthentication" {
        PROVIDERS "providers" 1, RULES "rules" 2, STATE_RULES "filter_state_rules" 3, REQUIREMENTS "requirement_map" 5
    }
    jwt_override "envoy.extensions.filters.http.jwt_authn.v3.PerRouteConfig" { REQUIREMENT "requirement_name" 2 }

    routes "envoy.config.route.v3.RouteConfiguration" {
        NAME "name" 1, HOSTS "virtual_hosts" 2, VHDS "vhds" 9, OVERRIDES "typed_per_filter_config" 16
    }
    host "envoy.config.route.v3.VirtualHost" {
        NAME "name" 1, DOMAINS "domains" 2, ROUTES "routes" 3, RATE_LIMITS "rate_limits" 6, CORS "cors" 8,
        OVERRIDES "typed_per_filter_config" 15, MATCHER "matcher" 21
    }
    route "envoy.config.route.v3.Route" { ACTION "route" 2, OVERRIDES "typed_per_filter_config" 13 }
    action "envoy.config.route.v3.RouteAction" {
        CLUSTER "cluster" 1, SPLIT "weighted_clusters" 3, RATE_LIMITS "rate_limits" 13, HASH_POLICY "hash_policy" 15, CORS "cors" 17
    }
    split "envoy.config.route.v3.WeightedCluster" { CLUSTERS "clusters" 1, USES_HASH "use_hash_policy" 5 }
    weighted "envoy.config.route.v3.WeightedCluster.ClusterWeight" { NAME "name" 1, OVERRIDES "typed_per_filter_config" 10 }
    wrapper "envoy.config.route.v3.FilterConfig" { CONFIG "config" 1, IS_OPTIONAL "is_optional" 2, DISABLED "disabled" 3 }
    route_retries "envoy.config.route.v3.RetryPolicy" { RETRY_ON "retry_on" 1 }

    cluster "envoy.config.cluster.v3.Cluster" {
        LB_POLICY "lb_policy" 6, HTTP1 "http_protocol_options" 13, HTTP2 "http2_protocol_options" 14, SELECTION "protocol_selection" 26,
        OPTIONS "typed_extension_protocol_options" 36, CUSTOM_TYPE "cluster_type" 38, BALANCERS "load_balancing_policy" 41,
        POOL "upstream_config" 48
    }
    custom_type "envoy.config.cluster.v3.Cluster.CustomClusterType" { CONFIG "typed_config" 2 }
    balancers "envoy.config.cluster.v3.LoadBalancingPolicy" { POLICIES "policies" 1 }
    balancer "envoy.config.cluster.v3.LoadBalancingPolicy.Policy" { EXTENSION "typed_extension_config" 4 }
    protocol "envoy.extensions.upstreams.http.v3.HttpProtocolOptions" {
        EXPLICIT "explicit_http_config" 3, DOWNSTREAM "use_downstream_protocol_config" 4
    }
    explicit "envoy.extensions.upstreams.http.v3.HttpProtocolOptions.ExplicitHttpConfig" { HTTP1 "http_protocol_options" 1 }
    downstream "envoy.extensions.upstreams.http.v3.HttpProtocolOptions.UseDownstreamHttpConfig" {
        HTTP1 "http_protocol_options" 1, HTTP3 "http3_protocol_options" 3
    }
    http1 "envoy.config.core.v3.Http1ProtocolOptions" { TRAILERS "enable_trailers" 5 }
    assignment "envoy.config.endpoint.v3.ClusterLoadAssignment" { LOCALITIES "endpoints" 2 }
    locality "envoy.config.endpoint.v3.LocalityLbEndpoints" { ENDPOINTS "lb_endpoints" 2, WEIGHT "load_balancing_weight" 3 }
}

#[cfg(test)]
mod tests {
    use prost_reflect::DescriptorPool;

    #[test]
    fn each_field_has_the_number_that_the_schema_has() {
        let pool = DescriptorPool::decode(portolan_types::FILE_DESCRIPTOR_SET).unwrap();
        for (message, name, number) in super::ALL {
            let described = pool.get_message_by_name(message);
            let field = described.and_then(|described| described.get_field_by_name(name));
            assert_eq!(
                field.map(|field| field.number()),
                Some(*number),
                "{message}.{name}"
            );
        }
    }
}
