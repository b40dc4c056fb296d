//! The messages and fields that the rules read.

/// Declares a module for each message, with its full name and its fields. A test compares them with the schema.
macro_rules! messages {
    ($($module:ident $message:literal { $($constant:ident $field:literal $number:literal),* })*) => {
        $(pub(super) mod $module {
            use crate::schema::structure::NamedField;

            #[allow(dead_code, reason = "the rules reach some messages only through a field")]
            pub(in crate::schema) const TYPE: &str = $message;
            $(pub(in crate::schema) const $constant: NamedField = NamedField($field, $number);)*
        })*

        #[cfg(test)]
        const ALL: &[(&str, &str, u32)] = &[$($(($message, $field, $number),)*)*];
    };
}

messages! {
    entry "envoy.config.route.v3.Route.TypedPerFilterConfigEntry" { KEY "key" 1, VALUE "value" 2 }
    extension "envoy.config.core.v3.TypedExtensionConfig" { NAME "name" 1, CONFIG "typed_config" 2 }
    discovery "envoy.config.core.v3.ExtensionConfigSource" { TYPE_URLS "type_urls" 4 }
    envoy_grpc "envoy.config.core.v3.GrpcService.EnvoyGrpc" { CLUSTER "cluster_name" 1 }
    service_retries "envoy.config.core.v3.RetryPolicy" { RETRY_ON "retry_on" 3 }
    runtime_percent "envoy.config.core.v3.RuntimeFractionalPercent" { DEFAULT "default_value" 1 }
    percent "envoy.type.v3.FractionalPercent" { NUMERATOR "numerator" 1 }
    range "envoy.type.v3.Int64Range" { START "start" 1, END "end" 2 }
    regex "envoy.type.matcher.v3.RegexMatcher" { PATTERN "regex" 2 }
    text_test "envoy.type.matcher.v3.StringMatcher" {
        EXACT "exact" 1, PREFIX "prefix" 2, SUFFIX "suffix" 3, REGEX "safe_regex" 5, IGNORES_CASE "ignore_case" 6, CONTAINS "contains" 7
    }
    path_test "envoy.type.matcher.v3.PathMatcher" { TEXT "path" 1 }
    typed_struct "xds.type.v3.TypedStruct" { URL "type_url" 1 }
    source "envoy.config.core.v3.ConfigSource" { ADS "ads" 3, SELF "self" 5 }
    address "envoy.config.core.v3.Address" { SOCKET "socket_address" 1 }
    socket_address "envoy.config.core.v3.SocketAddress" { PROTOCOL "protocol" 1, IP "address" 2, PORT "port_value" 3 }
    added_header "envoy.config.core.v3.HeaderValueOption" { HEADER "header" 1 }
    header "envoy.config.core.v3.HeaderValue" { NAME "key" 1 }
    http_options "envoy.config.core.v3.HttpProtocolOptions" { STREAM_DURATION "max_stream_duration" 4 }

    listener "envoy.config.listener.v3.Listener" {
        NAME "name" 1, ADDRESS "address" 2, CHAINS "filter_chains" 3, ORIGINAL_DST "use_original_dst" 4, V1 "deprecated_v1" 7,
        FILTERS "listener_filters" 9, UDP "udp_listener_config" 18, API "api_listener" 19, DEFAULT_CHAIN "default_filter_chain" 25,
        BINDS "bind_to_port" 26, MATCHER "filter_chain_matcher" 32
    }
    udp_options "envoy.config.listener.v3.UdpListenerConfig" { QUIC "quic_options" 7 }
    listener_v1 "envoy.config.listener.v3.Listener.DeprecatedV1" { BINDS "bind_to_port" 1 }
    api_listener "envoy.config.listener.v3.ApiListener" { MANAGER "api_listener" 1 }
    listener_filter "envoy.config.listener.v3.ListenerFilter" { CONFIG "typed_config" 3, DISABLED "filter_disabled" 4 }
    chain "envoy.config.listener.v3.FilterChain" { MATCH "filter_chain_match" 1, FILTERS "filters" 3, SOCKET "transport_socket" 6 }
    chain_match "envoy.config.listener.v3.FilterChainMatch" {
        PORT "destination_port" 8, TRANSPORT "transport_protocol" 9, PROTOCOLS "application_protocols" 10, SERVER_NAMES "server_names" 11
    }
    network_filter "envoy.config.listener.v3.Filter" { NAME "name" 1, CONFIG "typed_config" 4, DISCOVERY "config_discovery" 5 }
    tcp_proxy "envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy" { CLUSTER "cluster" 2, SPLIT "weighted_clusters" 10, HASH_POLICY "hash_policy" 11 }
    tcp_split "envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy.WeightedCluster" { CLUSTERS "clusters" 1 }
    tcp_weighted "envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy.WeightedCluster.ClusterWeight" { NAME "name" 1 }

    transport_socket "envoy.config.core.v3.TransportSocket" { NAME "name" 1, CONFIG "typed_config" 3 }
    proxy_socket "envoy.extensions.transport_sockets.http_11_proxy.v3.Http11ProxyUpstreamTransport" { INNER "transport_socket" 1 }
    client_tls "envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext" {
        COMMON "common_tls_context" 1, SNI "sni" 2, HOST_AS_SNI "auto_host_sni" 6, VERIFIES_SNI "auto_sni_san_validation" 7
    }
    peer_name "envoy.extensions.transport_sockets.tls.v3.SubjectAltNameMatcher" { KIND "san_type" 1, TEXT "matcher" 2 }
    server_tls "envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext" {
        COMMON "common_tls_context" 1, REQUIRES_CERTIFICATE "require_client_certificate" 2, REQUIRES_SNI "require_sni" 3,
        STAPLING "ocsp_staple_policy" 8
    }
    common_tls "envoy.extensions.transport_sockets.tls.v3.CommonTlsContext" {
        INLINE "validation_context" 3, SDS "validation_context_sds_secret_config" 7, COMBINED "combined_validation_context" 8,
        PROVIDER "validation_context_certificate_provider" 10, INSTANCE "validation_context_certificate_provider_instance" 12,
        HANDSHAKER "custom_handshaker" 13, PARAMETERS "tls_params" 1, CERTIFICATES "tls_certificates" 2,
        SDS_CERTIFICATES "tls_certificate_sds_secret_configs" 6, OWN_INSTANCE "tls_certificate_certificate_provider_instance" 11,
        OWN_PROVIDER "tls_certificate_provider_instance" 14, PROTOCOLS "alpn_protocols" 4
    }
    combined "envoy.extensions.transport_sockets.tls.v3.CommonTlsContext.CombinedCertificateValidationContext" {
        INLINE "default_validation_context" 1, INSTANCE "validation_context_certificate_provider_instance" 4
    }
    validation "envoy.extensions.transport_sockets.tls.v3.CertificateValidationContext" {
        TRUST_MODE "trust_chain_verification" 10, DIRECTORY "watched_directory" 11, ONLY_LEAF_CRL "only_verify_leaf_cert_crl" 14,
        DEPTH "max_verify_depth" 16, SYSTEM_ROOTS "system_root_certs" 17, HASHES "verify_certificate_hash" 2,
        KEY_HASHES "verify_certificate_spki" 3, CRL "crl" 7, NAMES "match_subject_alt_names" 9, VALIDATOR "custom_validator_config" 12,
        PROVIDER "ca_certificate_provider_instance" 13, TYPED_NAMES "match_typed_subject_alt_names" 15
    }

    manager "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager" {
        RDS "rds" 3, ROUTES "route_config" 4, FILTERS "http_filters" 5, TRUSTED_HOPS "xff_num_trusted_hops" 19, SCOPES "scoped_routes" 31,
        OPTIONS "common_http_protocol_options" 35, STRIPS_PORT "strip_any_host_port" 42, IP_DETECTION "original_ip_detection_extensions" 46,
        USES_REMOTE_ADDRESS "use_remote_address" 14
    }
    rds "envoy.extensions.filters.network.http_connection_manager.v3.Rds" { SOURCE "config_source" 1, NAME "route_config_name" 2 }
    http_filter "envoy.extensions.filters.network.http_connection_manager.v3.HttpFilter" {
        NAME "name" 1, CONFIG "typed_config" 4, DISCOVERY "config_discovery" 5, IS_OPTIONAL "is_optional" 6, DISABLED "disabled" 7
    }
    discovered_delegate "envoy.extensions.filters.http.composite.v3.DynamicConfig" { NAME "name" 1, DISCOVERY "config_discovery" 2 }
    local_limit "envoy.extensions.filters.http.local_ratelimit.v3.LocalRateLimit" {
        BUCKET "token_bucket" 3, ENABLED "filter_enabled" 4, ENFORCED "filter_enforced" 5
    }
    jwt "envoy.extensions.filters.http.jwt_authn.v3.JwtAuthentication" {
        PROVIDERS "providers" 1, RULES "rules" 2, STATE_RULES "filter_state_rules" 3, REQUIREMENTS "requirement_map" 5
    }
    jwt_override "envoy.extensions.filters.http.jwt_authn.v3.PerRouteConfig" { REQUIREMENT "requirement_name" 2 }
    jwt_rule "envoy.extensions.filters.http.jwt_authn.v3.RequirementRule" { MATCH "match" 1, REQUIRES "requires" 2, REQUIREMENT "requirement_name" 3 }
    jwt_requirement "envoy.extensions.filters.http.jwt_authn.v3.JwtRequirement" {
        PROVIDER "provider_name" 1, AUDIENCES "provider_and_audiences" 2, ANY "requires_any" 3, ALL "requires_all" 4
    }
    cors_policy "envoy.extensions.filters.http.cors.v3.CorsPolicy" { ORIGINS "allow_origin_string_match" 1 }
    legacy_cors "envoy.config.route.v3.CorsPolicy" { ORIGINS "allow_origin_string_match" 11 }

    rbac_filter "envoy.extensions.filters.http.rbac.v3.RBAC" { RULES "rules" 1, MATCHER "matcher" 4 }
    network_rbac "envoy.extensions.filters.network.rbac.v3.RBAC" { RULES "rules" 1, MATCHER "matcher" 6 }
    authz_override "envoy.extensions.filters.http.ext_authz.v3.ExtAuthzPerRoute" { SETTINGS "check_settings" 2 }
    password_override "envoy.extensions.filters.http.basic_auth.v3.BasicAuthPerRoute" { USERS "users" 1 }
    key_override "envoy.extensions.filters.http.api_key_auth.v3.ApiKeyAuthPerRoute" { KEYS "credentials" 1, CLIENTS "allowed_clients" 3, FORWARDING "forwarding" 4 }
    rbac_override "envoy.extensions.filters.http.rbac.v3.RBACPerRoute" { FILTER "rbac" 2 }
    rbac_rules "envoy.config.rbac.v3.RBAC" { ACTION "action" 1, POLICIES "policies" 2 }
    rbac_policy "envoy.config.rbac.v3.Policy" {
        PERMISSIONS "permissions" 1, PRINCIPALS "principals" 2, CONDITION "condition" 3, CHECKED_CONDITION "checked_condition" 4
    }
    permission "envoy.config.rbac.v3.Permission" { ALL "and_rules" 1, ANY "or_rules" 2, EVERYTHING "any" 3, HEADER "header" 4, NOT "not_rule" 8, PATH "url_path" 10 }
    permissions "envoy.config.rbac.v3.Permission.Set" { RULES "rules" 1 }
    principal "envoy.config.rbac.v3.Principal" {
        ALL "and_ids" 1, ANY "or_ids" 2, EVERYONE "any" 3, HEADER "header" 6, NOT "not_id" 8, PATH "url_path" 9,
        DIRECT_IP "direct_remote_ip" 10, REMOTE_IP "remote_ip" 11
    }
    principals "envoy.config.rbac.v3.Principal.Set" { IDS "ids" 1 }

    authz_filter "envoy.extensions.filters.http.ext_authz.v3.ExtAuthz" {
        HTTP "http_service" 3, RESELECTS "clear_route_cache" 6, RESELECTS_FOR "clear_route_cache_headers" 34
    }
    authz_service "envoy.extensions.filters.http.ext_authz.v3.HttpService" { RESPONSE "authorization_response" 8 }
    authz_response "envoy.extensions.filters.http.ext_authz.v3.AuthorizationResponse" { TO_BACKEND "allowed_upstream_headers" 1 }
    text_tests "envoy.type.matcher.v3.ListStringMatcher" { PATTERNS "patterns" 1 }
    jwt_provider "envoy.extensions.filters.http.jwt_authn.v3.JwtProvider" {
        PAYLOAD_HEADER "forward_payload_header" 8, CLAIMS "claim_to_headers" 15, RESELECTS "clear_route_cache" 17
    }
    jwt_claim "envoy.extensions.filters.http.jwt_authn.v3.JwtClaimToHeader" { HEADER "header_name" 1 }
    key_filter "envoy.extensions.filters.http.api_key_auth.v3.ApiKeyAuth" { FORWARDING "forwarding" 3 }
    key_forwarding "envoy.extensions.filters.http.api_key_auth.v3.Forwarding" { HEADER "header" 1 }
    password_filter "envoy.extensions.filters.http.basic_auth.v3.BasicAuth" { USER_HEADER "forward_username_header" 2 }
    processor "envoy.extensions.filters.http.ext_proc.v3.ExternalProcessor" {
        KEEPS_ROUTE "disable_clear_route_cache" 11, ROUTE_ACTION "route_cache_action" 18
    }
    json_metadata "envoy.extensions.filters.http.json_to_metadata.v3.JsonToMetadata" { RULES "request_rules" 1 }
    transcoder "envoy.extensions.filters.http.grpc_json_transcoder.v3.GrpcJsonTranscoder" { KEEPS_ROUTE "match_incoming_request_route" 5 }
    grpc_bridge "envoy.extensions.filters.http.grpc_http1_bridge.v3.Config" { UPGRADES "upgrade_protobuf_to_grpc" 1 }
    mcp_filter "envoy.extensions.filters.http.mcp.v3.Mcp" { RESELECTS "clear_route_cache" 2 }
    mcp_bridge "envoy.extensions.filters.http.mcp_json_rest_bridge.v3.McpJsonRestBridge" { KEEPS_ROUTE "disable_clear_route_cache" 7 }
    state_filter "envoy.extensions.filters.http.set_filter_state.v3.Config" { RESELECTS "clear_route_cache" 2 }
    transform "envoy.extensions.filters.http.transform.v3.TransformConfig" { RESELECTS "clear_route_cache" 4 }
    metadata_test "envoy.type.matcher.v3.MetadataMatcher" { VALUE "value" 3, INVERT "invert" 4 }
    value_test "envoy.type.matcher.v3.ValueMatcher" { NULL "null_match" 1, PRESENT "present_match" 5, ANY "or_match" 7 }

    routes "envoy.config.route.v3.RouteConfiguration" {
        NAME "name" 1, HOSTS "virtual_hosts" 2, VHDS "vhds" 9, IGNORES_PORT "ignore_port_in_host_matching" 14,
        OVERRIDES "typed_per_filter_config" 16, HOST_HEADER "vhost_header" 18
    }
    host "envoy.config.route.v3.VirtualHost" {
        NAME "name" 1, DOMAINS "domains" 2, ROUTES "routes" 3, RATE_LIMITS "rate_limits" 6, CORS "cors" 8,
        OVERRIDES "typed_per_filter_config" 15, RETRIES "retry_policy" 16, MATCHER "matcher" 21
    }
    route "envoy.config.route.v3.Route" {
        MATCH "match" 1, ACTION "route" 2, REDIRECT "redirect" 3, RESPONSE "direct_response" 7, OVERRIDES "typed_per_filter_config" 13,
        NON_FORWARDING "non_forwarding_action" 18
    }
    route_match "envoy.config.route.v3.RouteMatch" {
        PREFIX "prefix" 1, PATH "path" 2, HEADERS "headers" 6, PARAMETERS "query_parameters" 7, REGEX "safe_regex" 10,
        CONNECT "connect_matcher" 12, SEGMENTS "path_separated_prefix" 14, TEMPLATE "path_match_policy" 15,
        CASE_SENSITIVE "case_sensitive" 4, METADATA "dynamic_metadata" 13
    }
    header_test "envoy.config.route.v3.HeaderMatcher" {
        NAME "name" 1, EXACT "exact_match" 4, RANGE "range_match" 6, PRESENT "present_match" 7, INVERT "invert_match" 8,
        PREFIX "prefix_match" 9, SUFFIX "suffix_match" 10, REGEX "safe_regex_match" 11, CONTAINS "contains_match" 12,
        TEXT "string_match" 13, MISSING_IS_EMPTY "treat_missing_header_as_empty" 14
    }
    parameter_test "envoy.config.route.v3.QueryParameterMatcher" { NAME "name" 1, TEXT "string_match" 5, PRESENT "present_match" 6 }
    direct_response "envoy.config.route.v3.DirectResponseAction" { STATUS "status" 1 }
    action "envoy.config.route.v3.RouteAction" {
        CLUSTER "cluster" 1, SPLIT "weighted_clusters" 3, RATE_LIMITS "rate_limits" 13, HASH_POLICY "hash_policy" 15, CORS "cors" 17,
        CLUSTER_HEADER "cluster_header" 2, TIMEOUT "timeout" 8, RETRIES "retry_policy" 9, GRPC_TIMEOUT "max_grpc_timeout" 23,
        STREAM_DURATION "max_stream_duration" 36, INLINE_PLUGIN "inline_cluster_specifier_plugin" 39
    }
    stream_duration "envoy.config.route.v3.RouteAction.MaxStreamDuration" { MAX "max_stream_duration" 1, HEADER_MAX "grpc_timeout_header_max" 2 }
    split "envoy.config.route.v3.WeightedCluster" { CLUSTERS "clusters" 1, USES_HASH "use_hash_policy" 5 }
    weighted "envoy.config.route.v3.WeightedCluster.ClusterWeight" { NAME "name" 1, WEIGHT "weight" 2, OVERRIDES "typed_per_filter_config" 10 }
    plugin "envoy.config.route.v3.ClusterSpecifierPlugin" { EXTENSION "extension" 1 }
    priority_groups "envoy.extensions.router.cluster_specifiers.priority_group.v3.PriorityGroupClusterSpecifier" {
        GROUPS "priority_groups" 1, OVERRIDES "override_metadata_namespace" 2, USES_HASH "use_hash_policy" 4
    }
    priority_group "envoy.extensions.router.cluster_specifiers.priority_group.v3.PriorityGroup" { MEMBERS "clusters" 2 }
    group_member "envoy.extensions.router.cluster_specifiers.priority_group.v3.ClusterWeight" { NAME "cluster_name" 1 }
    wrapper "envoy.config.route.v3.FilterConfig" { CONFIG "config" 1, IS_OPTIONAL "is_optional" 2, DISABLED "disabled" 3 }
    route_retries "envoy.config.route.v3.RetryPolicy" { RETRY_ON "retry_on" 1, COUNT "num_retries" 2, TRY_TIMEOUT "per_try_timeout" 3 }

    cluster "envoy.config.cluster.v3.Cluster" {
        LB_POLICY "lb_policy" 6, HTTP1 "http_protocol_options" 13, HTTP2 "http2_protocol_options" 14, SELECTION "protocol_selection" 26,
        OPTIONS "typed_extension_protocol_options" 36, CUSTOM_TYPE "cluster_type" 38, BALANCERS "load_balancing_policy" 41,
        POOL "upstream_config" 48, DISCOVERY "type" 2, EDS "eds_cluster_config" 3, OUTLIERS "outlier_detection" 19,
        RING "ring_hash_lb_config" 23, SOCKET "transport_socket" 24, LOAD_REPORTS "lrs_server" 42, SOCKET_MATCHES "transport_socket_matches" 43,
        COMMON_HTTP "common_http_protocol_options" 29, UPSTREAM_HTTP "upstream_http_protocol_options" 46, NAME "name" 1,
        HEALTH_CHECKS "health_checks" 8
    }
    health_check "envoy.config.core.v3.HealthCheck" { HTTP "http_health_check" 8, GRPC "grpc_health_check" 11, TLS "tls_options" 21 }
    health_tls "envoy.config.core.v3.HealthCheck.TlsOptions" { PROTOCOLS "alpn_protocols" 1 }
    http_check "envoy.config.core.v3.HealthCheck.HttpHealthCheck" { HOST "host" 1, CODEC "codec_client_type" 10, USES_ALPN "use_alpn_protocol" 15 }
    eds "envoy.config.cluster.v3.Cluster.EdsClusterConfig" { SOURCE "eds_config" 1 }
    outliers "envoy.config.cluster.v3.OutlierDetection" {
        ERRORS "consecutive_5xx" 1, ENFORCES_RATE "enforcing_success_rate" 6, RATE_HOSTS "success_rate_minimum_hosts" 7,
        RATE_VOLUME "success_rate_request_volume" 8, RATE_FACTOR "success_rate_stdev_factor" 9,
        GATEWAY_ERRORS "consecutive_gateway_failure" 10, PERCENTAGE "failure_percentage_threshold" 16,
        ENFORCES_PERCENTAGE "enforcing_failure_percentage" 17, PERCENTAGE_HOSTS "failure_percentage_minimum_hosts" 19,
        PERCENTAGE_VOLUME "failure_percentage_request_volume" 20
    }
    ring_options "envoy.config.cluster.v3.Cluster.RingHashLbConfig" { FUNCTION "hash_function" 3 }
    ring "envoy.extensions.load_balancing_policies.ring_hash.v3.RingHash" { FUNCTION "hash_function" 1 }
    by_locality "envoy.extensions.load_balancing_policies.wrr_locality.v3.WrrLocality" { INNER "endpoint_picking_policy" 1 }
    custom_type "envoy.config.cluster.v3.Cluster.CustomClusterType" { CONFIG "typed_config" 2 }
    aggregate "envoy.extensions.clusters.aggregate.v3.ClusterConfig" { MEMBERS "clusters" 1 }
    composite "envoy.extensions.clusters.composite.v3.ClusterConfig" { MEMBERS "clusters" 1 }
    composite_member "envoy.extensions.clusters.composite.v3.ClusterConfig.ClusterEntry" { NAME "name" 1 }
    balancers "envoy.config.cluster.v3.LoadBalancingPolicy" { POLICIES "policies" 1 }
    balancer "envoy.config.cluster.v3.LoadBalancingPolicy.Policy" { EXTENSION "typed_extension_config" 4 }
    protocol "envoy.extensions.upstreams.http.v3.HttpProtocolOptions" {
        EXPLICIT "explicit_http_config" 3, DOWNSTREAM "use_downstream_protocol_config" 4, AUTO "auto_config" 5,
        COMMON_HTTP "common_http_protocol_options" 1, UPSTREAM_HTTP "upstream_http_protocol_options" 2
    }
    explicit "envoy.extensions.upstreams.http.v3.HttpProtocolOptions.ExplicitHttpConfig" {
        HTTP1 "http_protocol_options" 1, HTTP2 "http2_protocol_options" 2
    }
    downstream "envoy.extensions.upstreams.http.v3.HttpProtocolOptions.UseDownstreamHttpConfig" {
        HTTP1 "http_protocol_options" 1, HTTP3 "http3_protocol_options" 3
    }
    http1 "envoy.config.core.v3.Http1ProtocolOptions" { TRAILERS "enable_trailers" 5 }
    assignment "envoy.config.endpoint.v3.ClusterLoadAssignment" { LOCALITIES "endpoints" 2 }
    locality "envoy.config.endpoint.v3.LocalityLbEndpoints" {
        ID "locality" 1, ENDPOINTS "lb_endpoints" 2, WEIGHT "load_balancing_weight" 3, PRIORITY "priority" 5
    }
    zone "envoy.config.core.v3.Locality" { REGION "region" 1, ZONE "zone" 2, SUB_ZONE "sub_zone" 3 }
    lb_endpoint "envoy.config.endpoint.v3.LbEndpoint" { ENDPOINT "endpoint" 1 }
    endpoint "envoy.config.endpoint.v3.Endpoint" { ADDRESS "address" 1 }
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
