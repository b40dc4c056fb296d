# Unusual configurations at the edge of a rule. Envoy must accept each one, and the checks must report no error.
# `bootstraps.py` explains the form.

a route switches a filter on:
  filter: { "@type": EXT.filters.http.cors.v3.Cors }
  per_route: { "@type": type.googleapis.com/envoy.config.route.v3.FilterConfig, config: {} }
an optional configuration of a filter without a type for routes:
  per_route:
    "@type": type.googleapis.com/envoy.config.route.v3.FilterConfig
    is_optional: true
    config: { "@type": EXT.filters.http.grpc_web.v3.GrpcWeb }
CONNECT-UDP is terminated: { action: { upgrade_configs: [{ upgrade_type: CONNECT-UDP, connect_config: {} }] } }
any port is not stripped: { manager: { strip_matching_host_port: true, strip_any_host_port: false } }
the address is only detected:
  manager:
    use_remote_address: false
    original_ip_detection_extensions: [{ name: a, typed_config: { "@type": EXT.http.original_ip_detection.xff.v3.XffConfig } }]
a manager without filters: { manager: { http_filters: [] } }
a chain without filters: { chain: { filters: [] } }
chains differ only by their source: { matches: [{ source_type: EXTERNAL }, { source_prefix_ranges: [{ address_prefix: 10.0.0.0, prefix_len: 8 }] }, null] }
chains for both families: { matches: [{ prefix_ranges: [{ address_prefix: 0.0.0.0 }] }, { prefix_ranges: [{ address_prefix: "::" }] }] }
one port for TCP and UDP:
  second_listener:
    name: udp
    address: { socket_address: { address: 127.0.0.1, port_value: 8080, protocol: UDP } }
    filter_chains: null
    listener_filters: [{ name: a, typed_config: { "@type": EXT.filters.udp.udp_proxy.v3.UdpProxyConfig, stat_prefix: a, cluster: web } }]
a QUIC listener:
  quic_tls: { tls_certificates: [{ certificate_chain: { inline_string: EC_CERTIFICATE }, private_key: { inline_string: EC_KEY } }] }
HTTP3 on a TCP listener with quic_options: { manager: { codec_type: HTTP3 }, listener: { udp_listener_config: { quic_options: {} } } }
a connection balancer on plain UDP: { udp_filters: [], listener: { connection_balance_config: { exact_balance: {} } } }
two listeners on any free port: { listener: { address: { socket_address: { address: 127.0.0.1, port_value: 0 } } }, second_listener: { name: other } }
an endpoint on a pipe: { endpoints: [{ endpoint: { address: { pipe: { path: "@web" } } } }] }
rates of DNS in a static cluster: { cluster: { dns_failure_refresh_rate: { base_interval: 2s, max_interval: 1s } } }
empty subsets of an original destination:
  cluster: { type: ORIGINAL_DST, lb_policy: CLUSTER_PROVIDED, load_assignment: null, lb_subset_config: {} }
a certificate and its key in one text:
  server_tls: { tls_certificates: [{ certificate_chain: { inline_string: KEY_AND_CERT }, private_key: { inline_string: KEY_AND_CERT } }] }
an encrypted key:
  server_tls:
    tls_certificates:
    - { certificate_chain: { inline_string: EC_CERTIFICATE }, private_key: { inline_string: ENCRYPTED_KEY }, password: { inline_string: test } }
groups and standard names of ciphers:
  client_tls:
    tls_params:
      cipher_suites:
      - "[ECDHE-ECDSA-AES128-GCM-SHA256|ECDHE-ECDSA-CHACHA20-POLY1305]"
      - TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
      - AES256-SHA
      - TLS_AES_128_GCM_SHA256
      - ECDHE-PSK-CHACHA20-POLY1305
aliases and operators for ciphers: { client_tls: { tls_params: { cipher_suites: ["EECDH+AESGCM:HIGH:!3DES:-SHA1:@STRENGTH"] } } }
other names of curves: { client_tls: { tls_params: { ecdh_curves: [X25519MLKEM768, x25519, prime256v1, "secp384r1:secp521r1"] } } }
variables with patterns: { template: "/v1/{Shelf_1=shelves/*}/*/{abcdefghijklmnop=**}.json" }
five variables: { template: "/{a}/{b}/{c}/{d}/{e}" }
a rewrite repeats a variable:
  template: "/{a}"
  action:
    path_rewrite_policy: { name: a, typed_config: { "@type": EXT.path.rewrite.uri_template.v3.UriTemplateRewriteConfig, path_template_rewrite: "/{a}/{a}" } }
a weight of zero beside another: { action: { cluster: null, weighted_clusters: { clusters: [{ name: web, weight: 0 }, { cluster_header: a, weight: 1 }] } } }
a direct response without a limit:
  routes: { max_direct_response_body_size_bytes: 0 }
  route: { route: null, direct_response: { status: 200, body: { inline_string: hello } } }
percent signs in a header: { header: "100%% %REQ(a?b):3% %START_TIME(%Y%m%d)%" }
a formatter in a header mutation:
  filter:
    "@type": EXT.filters.http.header_mutation.v3.HeaderMutation
    mutations:
      formatters: [{ name: a, typed_config: { "@type": EXT.formatter.cel.v3.Cel } }]
      request_mutations: [{ append: { header: { key: a, value: "%CEL(request.path)%" } } }]
an empty bucket with a short interval:
  filter:
    "@type": EXT.filters.http.local_ratelimit.v3.LocalRateLimit
    stat_prefix: a
    token_bucket: { max_tokens: 0, fill_interval: 0.01s }
    filter_enabled: { default_value: { numerator: 100 } }
    filter_enforced: { default_value: { numerator: 100 } }
the type of a filter in a TypedStruct for a route:
  per_route: { "@type": type.googleapis.com/xds.type.v3.TypedStruct, type_url: EXT.filters.http.buffer.v3.Buffer, value: { disabled: true } }
the lenient forms of values in a TypedStruct:
  cluster: { http2_protocol_options: {} }
  filter:
    "@type": type.googleapis.com/xds.type.v3.TypedStruct
    type_url: EXT.filters.http.ext_authz.v3.ExtAuthz
    value:
      { transportApiVersion: v3, failure_mode_allow: "yes", metadata_context_namespaces: a, stat_prefix: null,
        grpc_service: { envoy_grpc: { cluster_name: web }, timeout: { seconds: "5" } } }
an invalid TypedStruct in metadata:
  cluster:
    metadata:
      typed_filter_metadata: { a: { "@type": type.googleapis.com/xds.type.v3.TypedStruct, type_url: EXT.filters.http.buffer.v3.Buffer } }
the version V2 beside an HTTP service:
  filter:
    { "@type": EXT.filters.http.ext_authz.v3.ExtAuthz, transport_api_version: V2, http_service: { server_uri: { uri: "http://a", cluster: web, timeout: 1s } } }
ipv4_compat with a mapped address: { listener: { address: { socket_address: { address: "::ffff:127.0.0.1", port_value: 8080, ipv4_compat: true } } } }
ipv4_compat on an additional IPv4 address:
  listener:
    address: { socket_address: { address: "::", port_value: 8080 } }
    additional_addresses: [{ address: { socket_address: { address: 127.0.0.1, port_value: 8081, ipv4_compat: true } } }]
a filter in a TypedStruct:
  filter: { "@type": type.googleapis.com/xds.type.v3.TypedStruct, type_url: EXT.filters.http.buffer.v3.Buffer, value: { max_request_bytes: 1 } }
a wrong extension in metadata:
  cluster:
    metadata:
      typed_filter_metadata:
        a: &router_with_wrong_log
          "@type": EXT.filters.http.router.v3.Router
          upstream_log: &wrong_logs
          - name: a
            typed_config: { "@type": type.googleapis.com/google.protobuf.Any, value: { "@type": EXT.access_loggers.stream.v3.StdoutAccessLog } }
a wrong extension in a disabled override:
  filter: { "@type": EXT.filters.http.cors.v3.Cors }
  per_route: { "@type": type.googleapis.com/envoy.config.route.v3.FilterConfig, disabled: true, config: *router_with_wrong_log }
a wrong extension in an unused DNS resolver:
  cluster: { typed_dns_resolver_config: { name: a, typed_config: *router_with_wrong_log } }
a wrong extension in an optional filter that Envoy skips:
  manager:
    http_filters:
    - name: a
      is_optional: true
      typed_config: { "@type": EXT.filters.udp.udp_proxy.v3.UdpProxyConfig, stat_prefix: a, cluster: web, access_log: *wrong_logs }
    - { name: router, typed_config: { "@type": EXT.filters.http.router.v3.Router } }
empty protocol options of a wrong type under a known key:
  cluster:
    typed_extension_protocol_options:
      envoy.filters.network.thrift_proxy: { "@type": EXT.compression.gzip.compressor.v3.Gzip }
      envoy.extensions.upstreams.tcp.v3.TcpProtocolOptions: { "@type": EXT.compression.gzip.compressor.v3.Gzip }
a health check posts a payload:
  cluster:
    http2_protocol_options: {}
    health_checks:
    - { timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1,
        http_health_check: { path: /, method: POST, send: { text: aB }, response_buffer_size: 2, receive: [{ text: "5050" }] } }
a health check reads the whole response:
  cluster:
    http2_protocol_options: {}
    health_checks:
    - { timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1,
        http_health_check: { path: /, response_buffer_size: 0, receive: [{ text: "5050" }] } }
a payload with a space for a zero:
  cluster:
    http2_protocol_options: {}
    health_checks:
    - { timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1,
        tcp_health_check: { send: { text: " 5" } } }
a gRPC check with metadata:
  cluster:
    http2_protocol_options: {}
    health_checks:
    - { timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1,
        grpc_health_check: { initial_metadata: [{ header: { key: a, value: 100%% } }] } }
a gRPC check with the client's protocol:
  cluster:
    health_checks: [{ timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1, grpc_health_check: {} }]
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": EXT.upstreams.http.v3.HttpProtocolOptions
        use_downstream_protocol_config: { http2_protocol_options: {} }
a gRPC check with a negotiated protocol:
  cluster:
    health_checks: [{ timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1, grpc_health_check: {} }]
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": EXT.upstreams.http.v3.HttpProtocolOptions
        auto_config: {}
  client_tls: {}
both protocols, chosen by the client:
  cluster: { http_protocol_options: {}, http2_protocol_options: {}, protocol_selection: USE_DOWNSTREAM_PROTOCOL }
both protocols beside typed options:
  cluster:
    http_protocol_options: {}
    http2_protocol_options: {}
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": EXT.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config: { http2_protocol_options: {} }
typed options under their older key:
  cluster:
    typed_extension_protocol_options:
      envoy.upstreams.http.http_protocol_options:
        "@type": EXT.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config: { http2_protocol_options: {} }
a request limit in older options that typed ones replace:
  cluster:
    max_requests_per_connection: 1
    common_http_protocol_options: { max_requests_per_connection: 1 }
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": EXT.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config: { http_protocol_options: {} }
HTTP/3 to the endpoints:
  cluster:
    transport_socket:
      name: envoy.transport_sockets.quic
      typed_config: { "@type": EXT.transport_sockets.quic.v3.QuicUpstreamTransport, upstream_tls_context: { sni: a } }
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": EXT.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config: { http3_protocol_options: {} }
later thresholds per host are not read:
  cluster: { circuit_breakers: { per_host_thresholds: [{ max_connections: 1, track_remaining: true }, { max_requests: 1 }] } }
retry extensions with their types:
  action:
    retry_policy:
      retry_host_predicate: [{ name: a, typed_config: { "@type": EXT.retry.host.previous_hosts.v3.PreviousHostsPredicate } }]
      retry_priority: { name: a, typed_config: { "@type": EXT.retry.priority.previous_priorities.v3.PreviousPrioritiesConfig, update_frequency: 1 } }
users with comments and empty lines:
  filter:
    "@type": EXT.filters.http.basic_auth.v3.BasicAuth
    users: { inline_string: "# staff\r\nann:{SHA}c2VjcmV0c2VjcmV0c2VjcmV0MTI=\n\n ann:{SHA}c2VjcmV0c2VjcmV0c2VjcmV0MTI=\n" }
a route without users:
  filter: { "@type": EXT.filters.http.basic_auth.v3.BasicAuth, users: { inline_string: "#" } }
  per_route:
    "@type": EXT.filters.http.basic_auth.v3.BasicAuthPerRoute
    users: { inline_string: "" }
a listener's certificate with only a URI:
  server_tls: { tls_certificates: [{ certificate_chain: { inline_string: URI_CERTIFICATE }, private_key: { inline_string: URI_KEY } }] }
a cluster's certificate without a name:
  client_tls: { tls_certificates: [{ certificate_chain: { inline_string: NAMELESS_CERTIFICATE }, private_key: { inline_string: NAMELESS_KEY } }] }
h3 among other protocols:
  quic_tls:
    alpn_protocols: ["h2,h3"]
    tls_certificates: [{ certificate_chain: { inline_string: EC_CERTIFICATE }, private_key: { inline_string: EC_KEY } }]
two health checks with names:
  cluster:
    health_checks:
    - { name: a, timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1, tcp_health_check: {} }
    - { name: b, timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1, tcp_health_check: {} }
one large header in a cluster without a limit for all: { cluster: { http2_protocol_options: { max_header_field_size_kb: 128 } } }
a typed policy with a panic threshold:
  cluster:
    common_lb_config: { healthy_panic_threshold: { value: 10 } }
    load_balancing_policy:
      policies: [{ typed_extension_config: { name: a, typed_config: { "@type": EXT.load_balancing_policies.round_robin.v3.RoundRobin } } }]
