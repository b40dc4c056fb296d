//! The fields that the checks read, compared with the schema.

use portolan_resources::reflect::{HTTP_FILTERS, TWO_TYPES};
use prost_reflect::{DescriptorPool, MessageDescriptor};

use super::body::NamedField;
use super::*;
use crate::schema::messages::message_named;

/// The fields by message.
fn fields() -> Vec<(&'static str, Vec<NamedField>)> {
    let parts = [
        of_clusters(),
        of_endpoints(),
        of_extensions(),
        of_listeners(),
        of_udp(),
        of_http(),
        of_routes(),
        of_tls(),
        of_values(),
        of_jwt(),
        of_services(),
    ];
    let declared = [
        balancers::FIELDS,
        header_limits::FIELDS,
        health_checks::FIELDS,
        mcp::FIELDS,
        passwords::FIELDS,
        tlvs::FIELDS,
        udp::SOCKET_FIELDS,
        upstreams::FIELDS,
    ]
    .concat();
    let declared = declared.into_iter().map(|(name, own)| (name, own.to_vec()));
    parts.into_iter().flatten().chain(declared).collect()
}

fn of_clusters() -> Vec<(&'static str, Vec<NamedField>)> {
    let cluster = vec![
        clusters::DISCOVERY_TYPE,
        clusters::CLUSTER_TYPE,
        clusters::EDS_CLUSTER_CONFIG,
        clusters::DNS_FAILURE_REFRESH_RATE,
        clusters::LOAD_ASSIGNMENT,
        clusters::HEALTH_CHECKS,
        clusters::HTTP2_OPTIONS,
        clusters::EXTENSION_OPTIONS,
        clusters::TRANSPORT_SOCKET,
    ];
    let times = vec![clusters::BASE_EJECTION_TIME, clusters::MAX_EJECTION_TIME];
    vec![
        ("envoy.config.cluster.v3.Cluster", cluster),
        (clusters::PROXY_PROTOCOL, vec![clusters::INNER_SOCKET]),
        (
            "envoy.config.cluster.v3.Cluster.CustomClusterType",
            vec![clusters::TYPE_CONFIG],
        ),
        (
            "envoy.config.cluster.v3.Cluster.EdsClusterConfig",
            vec![clusters::EDS_CONFIG],
        ),
        (
            "envoy.config.cluster.v3.Cluster.TypedExtensionProtocolOptionsEntry",
            vec![clusters::OPTIONS],
        ),
        (
            "envoy.config.core.v3.HealthCheck",
            vec![clusters::GRPC_HEALTH_CHECK],
        ),
        (
            "envoy.config.core.v3.TransportSocket",
            vec![clusters::TYPED_CONFIG],
        ),
        ("envoy.config.cluster.v3.OutlierDetection", times),
        (
            "envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
            vec![clusters::AUTO_CONFIG],
        ),
    ]
}

fn of_endpoints() -> Vec<(&'static str, Vec<NamedField>)> {
    let locality = vec![
        endpoints::PRIORITY,
        endpoints::LB_ENDPOINTS,
        clusters::LB_ENDPOINTS,
    ];
    let socket = vec![listeners::PROTOCOL, listeners::IP, listeners::RESOLVER_NAME];
    vec![
        (
            "envoy.config.endpoint.v3.ClusterLoadAssignment",
            vec![endpoints::ENDPOINTS, clusters::ENDPOINTS],
        ),
        ("envoy.config.endpoint.v3.LocalityLbEndpoints", locality),
        (
            "envoy.config.endpoint.v3.LbEndpoint",
            vec![endpoints::ENDPOINT, endpoints::ENDPOINT_NAME],
        ),
        (
            "envoy.config.endpoint.v3.Endpoint",
            vec![endpoints::ADDRESS],
        ),
        (
            "envoy.config.core.v3.SocketAddress",
            vec![endpoints::PORT_VALUE],
        ),
        (
            "envoy.config.core.v3.Address",
            vec![listeners::SOCKET_ADDRESS],
        ),
        ("envoy.config.core.v3.SocketAddress", socket),
    ]
}

fn of_extensions() -> Vec<(&'static str, Vec<NamedField>)> {
    use extensions::*;

    vec![
        ("envoy.config.accesslog.v3.AccessLog", vec![CONFIG_4]),
        (
            "envoy.config.cluster.v3.Filter",
            vec![CONFIG_2, DISCOVERY_3],
        ),
        ("envoy.config.core.v3.TransportSocket", vec![CONFIG_3]),
        (
            "envoy.config.listener.v3.Filter",
            vec![CONFIG_4, DISCOVERY_5],
        ),
        (
            "envoy.config.listener.v3.ListenerFilter",
            vec![CONFIG_3, DISCOVERY_5],
        ),
        (
            "envoy.extensions.filters.network.http_connection_manager.v3.HttpFilter",
            vec![CONFIG_4, DISCOVERY_5, IS_OPTIONAL],
        ),
        (
            "envoy.extensions.filters.network.thrift_proxy.v3.ThriftFilter",
            vec![CONFIG_3],
        ),
    ]
}

fn of_listeners() -> Vec<(&'static str, Vec<NamedField>)> {
    let mut listener = vec![
        listeners::ADDRESS,
        listeners::ADDITIONAL_ADDRESSES,
        listeners::FILTER_CHAINS,
        listeners::DEFAULT_FILTER_CHAIN,
        listeners::FILTER_CHAIN_MATCHER,
    ];
    listener.extend(listeners::SPECIAL);
    let mut matched = vec![
        matches::SERVER_NAMES,
        matches::ADDRESS_SUFFIX,
        matches::SUFFIX_LEN,
    ];
    matched.extend(matches::RANGES);
    let chain = vec![
        filters::NETWORK_FILTERS,
        matches::CHAIN_NAME,
        matches::FILTER_CHAIN_MATCH,
    ];
    vec![
        ("envoy.config.listener.v3.Listener", listener),
        (
            "envoy.config.listener.v3.AdditionalAddress",
            vec![listeners::ADDITIONAL_ADDRESS],
        ),
        ("envoy.config.listener.v3.FilterChain", chain),
        ("envoy.config.listener.v3.FilterChainMatch", matched),
        (
            "envoy.config.listener.v3.Filter",
            vec![filters::NAME, filters::TYPED_CONFIG],
        ),
        (
            "envoy.config.core.v3.CidrRange",
            vec![matches::ADDRESS_PREFIX],
        ),
    ]
}

fn of_udp() -> Vec<(&'static str, Vec<NamedField>)> {
    use udp::*;

    let listener = vec![
        API_LISTENER,
        FCDS_CONFIG,
        LISTENER_FILTERS,
        UDP_CONFIG,
        BALANCE_CONFIG,
        ENABLE_MPTCP,
    ];
    vec![
        ("envoy.config.listener.v3.Listener", listener),
        (
            "envoy.config.listener.v3.UdpListenerConfig",
            vec![QUIC_OPTIONS],
        ),
        (
            "envoy.config.listener.v3.FilterChain",
            vec![TRANSPORT_SOCKET],
        ),
        (
            "envoy.config.core.v3.ExtensionConfigSource",
            vec![TYPE_URLS],
        ),
        (MANAGER, vec![CODEC_TYPE]),
    ]
}

fn of_http() -> Vec<(&'static str, Vec<NamedField>)> {
    const MANAGER: &str =
        "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";
    const UPGRADE: &str = "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager.UpgradeConfig";
    vec![
        (
            MANAGER,
            vec![
                filters::HTTP_FILTERS,
                filters::UPGRADE_CONFIGS,
                filters::STRIP_MATCHING_PORT,
                filters::STRIP_ANY_PORT,
                filters::TRUSTED_HOPS,
                filters::USE_REMOTE_ADDRESS,
                filters::IP_DETECTION,
            ],
        ),
        (
            UPGRADE,
            vec![filters::UPGRADE_TYPE, filters::UPGRADE_FILTERS],
        ),
        (
            "envoy.extensions.filters.network.http_connection_manager.v3.HttpFilter",
            vec![filters::NAME, filters::TYPED_CONFIG, filters::DISABLED],
        ),
    ]
}

fn of_routes() -> Vec<(&'static str, Vec<NamedField>)> {
    let headers = |headers: routes::Headers| {
        headers
            .added
            .into_iter()
            .chain(headers.removed)
            .chain([headers.filters])
    };
    let with = |fields: &[NamedField], of| fields.iter().copied().chain(headers(of)).collect();
    let action = [routes::WEIGHTED_CLUSTERS, routes::UPGRADE_CONFIGS];
    vec![
        (
            "envoy.config.route.v3.RouteConfiguration",
            with(&[routes::VIRTUAL_HOSTS], routes::OF_CONFIGURATION),
        ),
        (
            "envoy.config.route.v3.VirtualHost",
            with(
                &[
                    routes::NAME,
                    routes::DOMAINS,
                    routes::ROUTES,
                    routes::MATCHER,
                ],
                routes::OF_VIRTUAL_HOST,
            ),
        ),
        ("envoy.config.route.v3.Route", with(&[], routes::OF_ROUTE)),
        (
            "envoy.config.route.v3.RouteAction",
            action.into_iter().chain(routes::REWRITES).collect(),
        ),
        (
            "envoy.config.route.v3.RouteAction.UpgradeConfig",
            vec![routes::UPGRADE_TYPE, routes::CONNECT_CONFIG],
        ),
        (
            "envoy.config.route.v3.RouteAction.RequestMirrorPolicy",
            vec![routes::MIRROR_CLUSTER, routes::MIRROR_HEADER],
        ),
        (
            "envoy.config.route.v3.WeightedCluster",
            vec![routes::CLUSTERS],
        ),
        (
            "envoy.config.route.v3.WeightedCluster.ClusterWeight",
            vec![routes::NAME, routes::CLUSTER_HEADER, routes::WEIGHT],
        ),
        (
            "envoy.config.route.v3.RetryPolicy.RetryBackOff",
            vec![routes::BASE_INTERVAL, routes::MAX_INTERVAL],
        ),
        (
            "envoy.config.cluster.v3.Cluster.RefreshRate",
            vec![routes::BASE_INTERVAL, routes::MAX_INTERVAL],
        ),
        (
            "envoy.config.core.v3.HeaderValueOption",
            vec![formats::HEADER],
        ),
        ("envoy.config.core.v3.HeaderValue", vec![routes::KEY]),
        ("envoy.type.matcher.v3.RegexMatcher", vec![patterns::REGEX]),
    ]
}

fn of_tls() -> Vec<(&'static str, Vec<NamedField>)> {
    let mut common = vec![
        tls::ALPN_PROTOCOLS,
        tls::TLS_CERTIFICATES,
        tls::SDS_CERTIFICATES,
        tls::VALIDATION_CONTEXT,
    ];
    common.extend(tls::OTHER_CERTIFICATES);
    vec![
        (
            "envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext",
            vec![tls::COMMON_TLS_CONTEXT],
        ),
        (
            "envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext",
            vec![tls::COMMON_TLS_CONTEXT, tls::SNI],
        ),
        (
            "envoy.extensions.transport_sockets.tls.v3.CommonTlsContext",
            common,
        ),
        (
            "envoy.extensions.transport_sockets.tls.v3.CertificateValidationContext",
            tls::NAMES.into_iter().chain(tls::AUTHORITIES).collect(),
        ),
    ]
}

#[expect(clippy::too_many_lines, reason = "a table")]
fn of_values() -> Vec<(&'static str, Vec<NamedField>)> {
    use formats::*;
    use secrets::*;
    let weighted = routes::OF_WEIGHTED_CLUSTER;
    let weighted = [&weighted.added[..], &weighted.removed, &[weighted.filters]].concat();
    vec![
        (
            "envoy.config.route.v3.WeightedCluster.ClusterWeight",
            weighted,
        ),
        (
            "envoy.config.route.v3.RouteConfiguration",
            vec![routes::MAX_BODY_SIZE],
        ),
        (
            "envoy.config.route.v3.CorsPolicy",
            cors::HEADER_VALUES.into(),
        ),
        (
            "envoy.extensions.filters.http.cors.v3.CorsPolicy",
            cors::HEADER_VALUES.into(),
        ),
        ("envoy.config.route.v3.Route", vec![routes::DIRECT_RESPONSE]),
        (
            "envoy.config.route.v3.DirectResponseAction",
            vec![routes::BODY],
        ),
        (
            "envoy.config.route.v3.RouteAction",
            routes::FORMATTED.into(),
        ),
        (
            "envoy.config.route.v3.RedirectAction",
            vec![routes::FORMATTED_REDIRECT],
        ),
        (
            "envoy.config.route.v3.FilterConfig",
            vec![
                per_route::CONFIG,
                per_route::IS_OPTIONAL,
                per_route::DISABLED,
            ],
        ),
        (
            "envoy.extensions.filters.http.local_ratelimit.v3.LocalRateLimit",
            vec![per_route::TOKEN_BUCKET],
        ),
        (
            "envoy.type.v3.TokenBucket",
            vec![values::MAX_TOKENS, values::FILL_INTERVAL],
        ),
        (
            "envoy.config.core.v3.DataSource",
            vec![values::INLINE_BYTES, values::INLINE_STRING],
        ),
        ("envoy.config.core.v3.HeaderValue", vec![HEADER_VALUE]),
        (
            "envoy.config.core.v3.SubstitutionFormatString",
            vec![TEXT_FORMAT, JSON_FORMAT, TEXT_FORMAT_SOURCE, FORMATTERS],
        ),
        (
            "envoy.type.v3.Int64Range",
            vec![clusters::RANGE_START, clusters::RANGE_END],
        ),
        (
            "envoy.config.core.v3.TypedExtensionConfig",
            vec![extensions::CONFIG_2],
        ),
        (
            "envoy.extensions.path.match.uri_template.v3.UriTemplateMatchConfig",
            vec![templates::PATH_TEMPLATE],
        ),
        (
            "envoy.extensions.path.rewrite.uri_template.v3.UriTemplateRewriteConfig",
            vec![templates::PATH_TEMPLATE_REWRITE],
        ),
        (
            "envoy.extensions.transport_sockets.tls.v3.TlsParameters",
            vec![ciphers::CIPHER_SUITES, ciphers::ECDH_CURVES],
        ),
        ("google.protobuf.Struct", vec![STRUCT_FIELDS]),
        (
            "google.protobuf.Struct.FieldsEntry",
            vec![ENTRY_KEY, ENTRY_VALUE],
        ),
        (
            "google.protobuf.Value",
            vec![STRING_VALUE, STRUCT_VALUE, LIST_VALUE],
        ),
        ("google.protobuf.ListValue", vec![LIST_VALUES]),
        ("xds.type.matcher.v3.RegexMatcher", vec![patterns::REGEX]),
        (
            "envoy.extensions.transport_sockets.tls.v3.TlsCertificate",
            vec![
                CERTIFICATE_CHAIN,
                PRIVATE_KEY,
                PASSWORD,
                PRIVATE_KEY_PROVIDER,
                PKCS12,
            ],
        ),
        (
            "envoy.extensions.transport_sockets.tls.v3.CertificateValidationContext",
            vec![TRUSTED_CA, CUSTOM_VALIDATOR],
        ),
    ]
}

fn of_jwt() -> Vec<(&'static str, Vec<NamedField>)> {
    use jwt::*;
    vec![
        (
            "envoy.extensions.filters.http.jwt_authn.v3.JwtAuthentication",
            vec![PROVIDERS, RULES, REQUIREMENT_MAP],
        ),
        (
            "envoy.extensions.filters.http.jwt_authn.v3.RequirementRule",
            vec![REQUIRES, REQUIREMENT_NAME],
        ),
        (
            "envoy.extensions.filters.http.jwt_authn.v3.JwtRequirement",
            vec![PROVIDER_NAME, WITH_AUDIENCES, LISTS[0], LISTS[1]],
        ),
        (
            "envoy.extensions.filters.http.jwt_authn.v3.JwtRequirementOrList",
            vec![REQUIREMENTS],
        ),
        (
            "envoy.extensions.filters.http.jwt_authn.v3.JwtRequirementAndList",
            vec![REQUIREMENTS],
        ),
        (
            "envoy.extensions.filters.http.jwt_authn.v3.ProviderWithAudiences",
            vec![PROVIDER_NAME],
        ),
        (
            "envoy.extensions.filters.http.jwt_authn.v3.JwtProvider",
            vec![REMOTE_JWKS, LOCAL_JWKS],
        ),
        (
            "envoy.extensions.filters.http.jwt_authn.v3.RemoteJwks",
            vec![HTTP_URI],
        ),
        ("envoy.config.core.v3.HttpUri", vec![URI]),
    ]
}

fn of_services() -> Vec<(&'static str, Vec<NamedField>)> {
    use services::*;
    let mut all = vec![
        (
            "envoy.extensions.filters.http.api_key_auth.v3.ApiKeyAuth",
            vec![CREDENTIALS],
        ),
        (
            "envoy.extensions.filters.http.api_key_auth.v3.ApiKeyAuthPerRoute",
            vec![CREDENTIALS],
        ),
        (
            "envoy.extensions.filters.http.api_key_auth.v3.Credential",
            vec![KEY],
        ),
        (HEALTH_CHECK, vec![PASS_THROUGH, CACHE_TIME]),
        (HTTP_AUTHZ, vec![HTTP_SERVICE]),
        (API_SOURCE, vec![GRPC_SERVICES]),
        (
            "envoy.config.core.v3.SocketAddress",
            vec![listeners::IPV4_COMPAT],
        ),
    ];
    all.extend(VERSIONS.map(|(message, field)| (message, vec![field])));
    all
}

fn described(pool: &DescriptorPool, name: &str) -> MessageDescriptor {
    let message = pool.get_message_by_name(name);
    message.unwrap_or_else(|| panic!("{name} is not in the schema"))
}

#[test]
fn each_field_has_the_number_that_the_schema_has() {
    let pool = DescriptorPool::decode(portolan_types::FILE_DESCRIPTOR_SET).unwrap();
    for (name, fields) in fields() {
        let message = described(&pool, name);
        for NamedField(field, number) in fields {
            let found = message.get_field_by_name(field).map(|found| found.number());
            assert_eq!(found, Some(number), "{name}.{field}");
        }
    }
}

/// The walk merges a message whose fields are out of order, and only keeps the fields of its plan and numbers such as these.
const FREE_NUMBERS: [&str; 12] = [
    "disabled",
    "enable_mptcp",
    "end",
    "start",
    "ipv4_compat",
    "is_optional",
    "locality_weight_aware",
    "protocol_selection",
    "strip_matching_host_port",
    "use_alpn_protocol",
    "use_hostname_for_hashing",
    "xff_num_trusted_hops",
];

#[test]
fn merged_messages_keep_the_fields_that_checks_read() {
    // Map entries always keep their key and value.
    let messages = fields()
        .into_iter()
        .filter(|(name, _)| !name.ends_with("Entry"));
    for (name, fields) in messages {
        let plan = message_named(name).unwrap_or_else(|| panic!("{name} has no plan"));
        for NamedField(field, number) in fields {
            let is_kept = plan.find(number, 0).is_some();
            assert_eq!(is_kept, !FREE_NUMBERS.contains(&field), "{name}.{field}");
        }
    }
}

#[test]
fn the_walk_visits_each_message_with_a_check() {
    for (name, _) in CHECKS {
        let plan = message_named(name).unwrap_or_else(|| panic!("{name} is not visited"));
        assert!(check_of(plan.name, &plan.structure).is_some());
    }
    let node = message_named("envoy.config.core.v3.Node").unwrap();
    assert!(check_of(node.name, &node.structure).is_none());
}

#[test]
fn each_message_that_a_check_names_exists() {
    let pool = DescriptorPool::decode(portolan_types::FILE_DESCRIPTOR_SET).unwrap();
    let lists = [
        filters::TERMINAL,
        &formats::FORMATTED_HEADERS,
        &values::STRICT_RANGES,
        &values::TIMED_BUCKETS,
    ];
    for name in lists.concat() {
        described(&pool, name);
    }
    let pairs = TWO_TYPES.into_iter();
    let pairs = pairs
        .flat_map(|(package, filter, route)| [filter, route].map(|it| format!("{package}{it}")));
    for name in pairs.chain(per_route::WITHOUT_ROUTE_TYPE.map(String::from)) {
        described(&pool, &format!("{}{name}", HTTP_FILTERS));
    }
}
