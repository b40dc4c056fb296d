# An example for each rule that reports an error. Envoy must reject it, and an error of ours must contain the key's text before
# " # ". `bootstraps.py` explains the form. The rules of the schema are compared with their reference implementation instead.

# Clusters
"must be CLUSTER_PROVIDED with this type":
  cluster: { load_assignment: null, cluster_type: { name: a, typed_config: { "@type": EXT.clusters.aggregate.v3.ClusterConfig, clusters: [other] } } }
"must be CLUSTER_PROVIDED with this type # forward proxy":
  cluster:
    load_assignment: null
    cluster_type: { name: a, typed_config: { "@type": EXT.clusters.dynamic_forward_proxy.v3.ClusterConfig, dns_cache_config: { name: a } } }
"must be set, since the type is EDS": { cluster: { type: EDS, load_assignment: null } }
"since the type is not EDS": { cluster: { eds_cluster_config: { service_name: a } } }
"since the type is LOGICAL_DNS": { cluster: { type: LOGICAL_DNS }, endpoints: [] }
"does not apply, since the type is ORIGINAL_DST": { cluster: { type: ORIGINAL_DST, lb_policy: CLUSTER_PROVIDED } }
"cannot be CLUSTER_PROVIDED": { cluster: { lb_policy: CLUSTER_PROVIDED } }
"must be CLUSTER_PROVIDED, since": { cluster: { type: ORIGINAL_DST, load_assignment: null } }
"must be CLUSTER_PROVIDED, since # typed policy":
  cluster:
    type: ORIGINAL_DST
    load_assignment: null
    load_balancing_policy:
      policies: [{ typed_extension_config: { name: a, typed_config: { "@type": EXT.load_balancing_policies.cluster_provided.v3.ClusterProvided } } }]
"must be at least minimum_ring_size": { cluster: { lb_policy: RING_HASH, ring_hash_lb_config: { maximum_ring_size: 32 } } }
"must be a prime number": { cluster: { lb_policy: MAGLEV, maglev_lb_config: { table_size: 100 } } }
"does not apply to CLUSTER_PROVIDED":
  cluster: { type: ORIGINAL_DST, lb_policy: CLUSTER_PROVIDED, load_assignment: null, lb_subset_config: { subset_selectors: [{ keys: [a] }] } }
"since lb_policy is LOAD_BALANCING_POLICY_CONFIG": { cluster: { lb_policy: LOAD_BALANCING_POLICY_CONFIG } }
"must have protocol options": { cluster: { typed_extension_protocol_options: { a: { "@type": EXT.filters.http.cors.v3.Cors } } } }
"needs HTTP/2":
  cluster: { health_checks: [{ timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1, grpc_health_check: {} }] }
"have auto_config":
  cluster:
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions: { "@type": EXT.upstreams.http.v3.HttpProtocolOptions, auto_config: {} }
"100 <= start < end":
  cluster:
    health_checks:
    - { timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1,
        http_health_check: { path: /, expected_statuses: [{ start: 200, end: 200 }] } }
"less than base_ejection_time": { cluster: { outlier_detection: { max_ejection_time: 1s } } }
"less than base_interval # DNS": { cluster: { type: STRICT_DNS, dns_failure_refresh_rate: { base_interval: 2s, max_interval: 1s } } }
"address: must be set # endpoint": { endpoints: [{ endpoint: {} }] }
"must be an IP address # endpoint": { endpoints: [{ endpoint: { address: { socket_address: { address: localhost, port_value: 1 } } } }] }

# Listeners
"needs the address :: # IPv4": { listener: { address: { socket_address: { address: 0.0.0.0, port_value: 8080, ipv4_compat: true } } } }
"needs the address :: # IPv6": { listener: { address: { socket_address: { address: "::1", port_value: 8080, ipv4_compat: true } } } }
"as the listener's first address # IPv4":
  listener: { additional_addresses: [{ address: { socket_address: { address: "::", port_value: 8080, ipv4_compat: true } } }] }
"as the listener's first address # mapped, without the flag":
  listener:
    address: { socket_address: { address: "::ffff:127.0.0.1", port_value: 8080 } }
    additional_addresses: [{ address: { socket_address: { address: "::", port_value: 8081, ipv4_compat: true } } }]
"address: must be set # listener": { listener: { address: null } }
"must be an IP address # listener": { listener: { address: { socket_address: { address: localhost, port_value: 1 } } } }
"another protocol than the first address":
  listener: { additional_addresses: [{ address: { socket_address: { address: 127.0.0.1, port_value: 1, protocol: UDP } } }] }
"filter_chains: must not be empty": { matches: [] }
"since the listener has a filter_chain_matcher": { listener: { filter_chain_matcher: {} } }
"is the name of another filter chain": { listener: { filter_chain_matcher: {} }, chain: { name: a }, matches: [null, null] }
"matches the same connections": { matches: [{ server_names: [a, b] }, { server_names: [B] }] }
"repeats a value": { matches: [{ server_names: [a, a] }] }
"is not implemented in Envoy": { matches: [{ suffix_len: 8 }] }
"must be an IP address # chain": { matches: [{ prefix_ranges: [{ address_prefix: 10.0.0.0/8 }] }] }
"not a whole first label": { matches: [{ server_names: ["*a.example"] }] }
"also used by Listener": { second_listener: { name: other } }

# QUIC and UDP listeners
"only works on TCP, and this listener uses QUIC":
  quic_tls: &quic { tls_certificates: [{ certificate_chain: { inline_string: EC_CERTIFICATE }, private_key: { inline_string: EC_KEY } }] }
  listener: { listener_filters: &inspector [{ name: a, typed_config: { "@type": EXT.filters.listener.tls_inspector.v3.TlsInspector } }] }
"only works on TCP, and this listener uses plain UDP": { udp_filters: *inspector }
"only works on plain UDP":
  listener: { listener_filters: [{ name: a, typed_config: { "@type": EXT.filters.udp.udp_proxy.v3.UdpProxyConfig, stat_prefix: a, cluster: web } }] }
"is not supported on a plain UDP listener":
  udp_filters: [{ name: a, config_discovery: { config_source: { ads: {} }, type_urls: [EXT.filters.udp.udp_proxy.v3.UdpProxyConfig] } }]
"needs a TCP listener": { udp_filters: [], listener: { enable_mptcp: true } }
"on a UDP listener without quic_options": { quic_tls: *quic, listener: { udp_listener_config: {} } }
"is not supported on a QUIC listener": { quic_tls: *quic, listener: { connection_balance_config: { exact_balance: {} } } }
"must not be empty on a QUIC listener": { quic_tls: *quic, matches: [] }
"must be a QuicDownstreamTransport": { quic_tls: *quic, chain: { transport_socket: null } }
"must end with an HttpConnectionManager": { quic_tls: *quic, chain: { filters: [] } }
"must be HTTP3": { quic_tls: *quic, manager: { codec_type: AUTO } }
"can be HTTP3 only on a QUIC listener": { manager: { codec_type: HTTP3 } }

# Filters and other extensions
"must be the last filter": { filter: { "@type": EXT.filters.http.router.v3.Router } }
"cannot be the last filter # HTTP": { manager: { http_filters: [{ name: a, typed_config: { "@type": EXT.filters.http.cors.v3.Cors } }] } }
"cannot be the last filter # network":
  chain: { filters: [{ name: a, typed_config: { "@type": EXT.filters.network.rbac.v3.RBAC, stat_prefix: a } }] }
"cannot be the last filter # upgrade":
  manager: { upgrade_configs: [{ upgrade_type: a, filters: [{ name: a, typed_config: { "@type": EXT.filters.http.cors.v3.Cors } }] }] }
"the last filter cannot be disabled":
  manager: { http_filters: [{ name: a, disabled: true, typed_config: { "@type": EXT.filters.http.router.v3.Router } }] }
"repeats the upgrade type # manager": { manager: { upgrade_configs: [{ upgrade_type: a }, { upgrade_type: A }] } }
"excludes strip_matching_host_port": { manager: { strip_matching_host_port: true, strip_any_host_port: true } }
"excludes xff_num_trusted_hops":
  manager:
    xff_num_trusted_hops: 1
    original_ip_detection_extensions: [{ name: a, typed_config: { "@type": EXT.http.original_ip_detection.xff.v3.XffConfig } }]
"excludes use_remote_address":
  manager:
    use_remote_address: true
    original_ip_detection_extensions: [{ name: a, typed_config: { "@type": EXT.http.original_ip_detection.xff.v3.XffConfig } }]
"by its type and not by its name # HTTP": { manager: { http_filters: [{ name: envoy.filters.http.router }] } }
"by its type and not by its name # network": { chain: { filters: [{ name: envoy.filters.network.echo }] } }
"by its type and not by its name # listener": { listener: { listener_filters: [{ name: envoy.filters.listener.tls_inspector }] } }
"by its type and not by its name # cluster": { cluster: { filters: [{ name: envoy.filters.network.echo }] } }
"by its type and not by its name # socket": { cluster: { transport_socket: { name: envoy.transport_sockets.tls } } }
"by its type and not by its name # log": { manager: { access_log: [{ name: envoy.access_loggers.stdout }] } }
"by its type and not by its name # Thrift":
  chain:
    filters:
    - name: a
      typed_config: { "@type": EXT.filters.network.thrift_proxy.v3.ThriftProxy, stat_prefix: a, thrift_filters: [{ name: envoy.filters.thrift.router }] }
"must configure an HTTP filter": { filter: { "@type": EXT.filters.network.rbac.v3.RBAC, stat_prefix: a } }
"belongs to the compressor_library": { filter: { "@type": EXT.compression.gzip.compressor.v3.Gzip } }
"belongs to the decompressor_library":
  filter:
    "@type": EXT.filters.http.compressor.v3.Compressor
    compressor_library: { name: a, typed_config: { "@type": EXT.compression.gzip.decompressor.v3.Gzip } }
"belongs to the compressor_library # decompressor":
  filter:
    "@type": EXT.filters.http.decompressor.v3.Decompressor
    decompressor_library: { name: a, typed_config: { "@type": EXT.compression.gzip.compressor.v3.Gzip } }
"only wraps a configuration":
  manager:
    access_log:
    - name: envoy.access_loggers.stdout
      typed_config:
        "@type": type.googleapis.com/envoy.config.accesslog.v3.AccessLog
        typed_config: { "@type": EXT.access_loggers.stream.v3.StdoutAccessLog }
"only wraps a configuration # Any":
  filter: { "@type": type.googleapis.com/google.protobuf.Any, value: { "@type": EXT.filters.http.cors.v3.Cors } }
"is no such configuration": { filter: { "@type": type.googleapis.com/envoy.config.rbac.v3.RBAC } }
"is no such configuration # retries":
  action: { retry_policy: { retry_host_predicate: [{ name: a, typed_config: { "@type": type.googleapis.com/envoy.config.core.v3.Metadata } }] } }
"is no such configuration # tracer":
  manager: { tracing: { provider: { name: envoy.tracers.zipkin, typed_config: { "@type": type.googleapis.com/envoy.config.core.v3.Metadata } } } }
"must have protocol options # only those of HTTP/2":
  cluster:
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions: { "@type": type.googleapis.com/envoy.config.core.v3.Http2ProtocolOptions }
"is only a part of such": { filter: { "@type": EXT.filters.http.jwt_authn.v3.JwtRequirement } }
"is only a part of such # with the name of the extension":
  cluster: { transport_socket: { name: envoy.transport_sockets.tls, typed_config: { "@type": EXT.transport_sockets.tls.v3.CommonTlsContext } } }
"is only a part of a filter's": { per_route: { "@type": EXT.filters.http.ext_authz.v3.CheckSettings } }
"must configure a path matcher":
  route: { match: { path_match_policy: { name: a, typed_config: { "@type": EXT.filters.http.cors.v3.Cors } } } }
"which is for routes": { filter: { "@type": EXT.filters.http.lua.v3.LuaPerRoute, name: a } }
"is not in requirement_map":
  filter: { "@type": EXT.filters.http.jwt_authn.v3.JwtAuthentication, rules: [{ match: { prefix: / }, requirement_name: a }] }
"is not in providers":
  filter: { "@type": EXT.filters.http.jwt_authn.v3.JwtAuthentication, requirement_map: { a: { provider_name: a } } }
"is not a JSON Web Key Set":
  filter: { "@type": EXT.filters.http.jwt_authn.v3.JwtAuthentication, providers: { a: { local_jwks: { inline_string: secret } } } }
"must be an absolute URL":
  filter:
    "@type": EXT.filters.http.jwt_authn.v3.JwtAuthentication
    providers: { a: { remote_jwks: { http_uri: { uri: localhost/keys, cluster: web, timeout: 1s } } } }
"repeats the key of":
  filter: { "@type": EXT.filters.http.api_key_auth.v3.ApiKeyAuth, credentials: [{ key: a, client: a }, { key: a, client: b }] }
"repeats the key of # route":
  per_route: { "@type": EXT.filters.http.api_key_auth.v3.ApiKeyAuthPerRoute, credentials: [{ key: a, client: a }, { key: a, client: a }] }
"cannot be V2 # ext_authz":
  filter: { "@type": EXT.filters.http.ext_authz.v3.ExtAuthz, transport_api_version: V2, grpc_service: { envoy_grpc: { cluster_name: web } } }
"cannot be V2 # rate limit":
  filter:
    "@type": EXT.filters.http.ratelimit.v3.RateLimit
    domain: a
    rate_limit_service: { transport_api_version: V2, grpc_service: { envoy_grpc: { cluster_name: web } } }
"must be an object # TypedStruct":
  filter: { "@type": type.googleapis.com/xds.type.v3.TypedStruct, type_url: EXT.filters.http.api_key_auth.v3.ApiKeyAuth, value: { forwarding: a } }
"max_request_bytes: must be set # TypedStruct":
  filter: { "@type": type.googleapis.com/udpa.type.v1.TypedStruct, type_url: EXT.filters.http.buffer.v3.Buffer }
"must not be set under both of its names":
  filter:
    "@type": type.googleapis.com/xds.type.v3.TypedStruct
    type_url: EXT.filters.http.ext_authz.v3.ExtAuthz
    value: { grpc_service: { envoy_grpc: { cluster_name: web } }, grpcService: { envoy_grpc: { cluster_name: web } } }
"must have its own @type":
  per_route:
    { "@type": type.googleapis.com/xds.type.v3.TypedStruct, type_url: type.googleapis.com/envoy.config.route.v3.FilterConfig, value: { disabled: true } }

# Routes
"has no configuration # plain": { per_route: {} }
"has no configuration # wrapper": { per_route: { "@type": type.googleapis.com/envoy.config.route.v3.FilterConfig } }
"which is for the filter itself": { per_route: { "@type": EXT.filters.http.buffer.v3.Buffer, max_request_bytes: 1 } }
"has no configuration for routes": { per_route: { "@type": EXT.filters.http.grpc_web.v3.GrpcWeb } }
"must have a token_bucket": { per_route: { "@type": EXT.filters.http.local_ratelimit.v3.LocalRateLimit, stat_prefix: a } }
"belongs to no HTTP filter": { per_route: { "@type": type.googleapis.com/envoy.config.route.v3.CorsPolicy } }
"must have at most 4 bytes":
  routes: { max_direct_response_body_size_bytes: 4 }
  route: { route: null, direct_response: { status: 200, body: { inline_string: hello } } }
"excludes routes": { host: { matcher: {} } }
"is already a domain": { host: { domains: [a, A] } }
"cannot be changed here": { host: { response_headers_to_add: [{ header: { key: Host, value: a } }] } }
"cannot be removed": { route: { request_headers_to_remove: [":path"] } }
"excludes prefix_rewrite": { action: { prefix_rewrite: /a, regex_rewrite: { pattern: { regex: a }, substitution: b } } }
"repeats the upgrade type # route": { action: { upgrade_configs: [{ upgrade_type: a }, { upgrade_type: A }] } }
"does not apply to the upgrade type": { action: { upgrade_configs: [{ upgrade_type: websocket, connect_config: {} }] } }
"weight: must be set": { action: { cluster: null, weighted_clusters: { clusters: [{ name: web }, { name: web, weight: 1 }] } } }
"one of name and cluster_header # none": { action: { cluster: null, weighted_clusters: { clusters: [{ weight: 1 }] } } }
"one of name and cluster_header # both":
  action: { cluster: null, weighted_clusters: { clusters: [{ name: web, cluster_header: a, weight: 1 }] } }
"the weights add up to 0": { action: { cluster: null, weighted_clusters: { clusters: [{ name: web, weight: 0 }] } } }
"which is more than 4294967295":
  action: { cluster: null, weighted_clusters: { clusters: [{ name: web, weight: 4000000000 }, { name: web, weight: 4000000000 }] } }
"one of cluster and cluster_header # none": { action: { request_mirror_policies: [{}] } }
"one of cluster and cluster_header # both": { action: { request_mirror_policies: [{ cluster: web, cluster_header: a }] } }
"less than base_interval # retries": { action: { retry_policy: { retry_back_off: { base_interval: 2s, max_interval: 1s } } } }

# Patterns and formats
"has an unclosed group": { regex: "/(" }
"and the limit is 100": { regex: "/u/[a-zA-Z0-9_-]{1,32}" }
"is too large for RE2": { regex: '\pL{1000}', times: 120 }
"must start with a slash": { template: "a/{b}" }
"a brace without its partner": { template: "/{a" }
"invalid name of a variable # hyphen": { template: "/{user-id}" }
"invalid name of a variable # digit": { template: "/{1st}" }
"invalid name of a variable # underscore": { template: "/{_a=*}" }
"invalid name of a variable # empty": { template: "/{}" }
"invalid name of a variable # rewrite":
  template: "/{a}"
  action:
    path_rewrite_policy: { name: a, typed_config: { "@type": EXT.path.rewrite.uri_template.v3.UriTemplateRewriteConfig, path_template_rewrite: "/{a-b}" } }
"has more than 16 characters": { template: "/{abcdefghijklmnopq}" }
"has more than 5 variables": { template: "/{a}/{b}/{c}/{d}/{e}/{f}" }
"has a variable twice": { template: "/{a}/{a}" }
"starts no command": { header: 100% }
"takes no parameters": { header: "%PROTOCOL(a)%" }
"without its parameters": { header: "%REQ%" }
"did you mean HOSTNAME": { header: "%HOSTNAM%" }

# Values
"must not be negative": { action: { timeout: -1s } }
"292 years": { action: { timeout: 99999999999s } }
"at most 999999999 nanos": { action: { timeout: { nanos: 1000000000 } } }
"must be an IP address # range": { manager: { internal_address_config: { cidr_ranges: [{ address_prefix: 10.0.0.0/8 }] } } }
"must be at least 50ms":
  filter: { "@type": EXT.filters.http.local_ratelimit.v3.LocalRateLimit, stat_prefix: a, token_bucket: { max_tokens: 1, fill_interval: 0.01s } }

# TLS
"must be a DownstreamTlsContext":
  chain: { transport_socket: { name: a, typed_config: { "@type": EXT.transport_sockets.tls.v3.UpstreamTlsContext, sni: a } } }
"must be an UpstreamTlsContext":
  cluster: { transport_socket: { name: a, typed_config: { "@type": EXT.transport_sockets.tls.v3.DownstreamTlsContext, require_sni: true } } }
"which a server needs": { server_tls: {} }
"a client can use only one":
  client_tls:
    tls_certificates:
    - { certificate_chain: { inline_string: RSA_CERTIFICATE }, private_key: { inline_string: RSA_KEY } }
    - { certificate_chain: { inline_string: EC_CERTIFICATE }, private_key: { inline_string: EC_KEY } }
"names in unverified certificates": { client_tls: { validation_context: { match_typed_subject_alt_names: [{ san_type: DNS, matcher: { exact: a } }] } } }
"did you mean # cipher": { client_tls: { tls_params: { cipher_suites: [ECDHE-RSA-AES128-GCM-SHA25] } } }
"did you mean # curve": { client_tls: { tls_params: { ecdh_curves: [P256] } } }
"has only ciphers of TLS 1.3": { client_tls: { tls_params: { cipher_suites: [TLS_AES_256_GCM_SHA384, TLS_AES_128_GCM_SHA256] } } }
"is unknown # cipher": { client_tls: { tls_params: { cipher_suites: [ECDHE-RSA-AES128-GCM-SHA256, modern] } } }
"is unknown # cipher in a group": { client_tls: { tls_params: { cipher_suites: ["[ECDHE-RSA-AES128-GCM-SHA256|modern]"] } } }
"is unknown # curve": { client_tls: { tls_params: { ecdh_curves: [X25519, curve25519] } } }
"private_key: must be set": { server_tls: { tls_certificates: [{ certificate_chain: { inline_string: RSA_CERTIFICATE } }] } }
"has no private key in PEM":
  server_tls: { tls_certificates: [{ certificate_chain: { inline_string: RSA_CERTIFICATE }, private_key: { inline_string: a } }] }
"there is no password":
  server_tls: { tls_certificates: [{ certificate_chain: { inline_string: EC_CERTIFICATE }, private_key: { inline_string: ENCRYPTED_KEY } }] }
"is damaged or encrypted":
  server_tls:
    tls_certificates:
    - certificate_chain: { inline_string: EC_CERTIFICATE }
      private_key: { inline_string: "-----BEGIN PRIVATE KEY-----\nAAAA\n" }
"is not the key of the first certificate":
  server_tls: { tls_certificates: [{ certificate_chain: { inline_string: RSA_CERTIFICATE }, private_key: { inline_string: EC_KEY } }] }
"has an RSA key of only":
  server_tls: { tls_certificates: [{ certificate_chain: { inline_string: WEAK_CERTIFICATE }, private_key: { inline_string: WEAK_KEY } }] }
"on an unsupported curve":
  server_tls: { tls_certificates: [{ certificate_chain: { inline_string: P224_CERTIFICATE }, private_key: { inline_string: P224_KEY } }] }
"has no certificate in PEM": { client_tls: { validation_context: { trusted_ca: { inline_string: a } } } }
"has a damaged certificate": { client_tls: { validation_context: { trusted_ca: { inline_string: "-----BEGIN CERTIFICATE-----\nAAAA\n" } } } }
"without a line break # roots": { client_tls: { validation_context: { trusted_ca: { inline_string: JOINED_CERTIFICATES } } } }
"without a line break # chain":
  server_tls: { tls_certificates: [{ certificate_chain: { inline_string: JOINED_CERTIFICATES }, private_key: { inline_string: RSA_KEY } }] }
"trusted_ca: is empty": { client_tls: { validation_context: { trusted_ca: { inline_string: "" } } } }

# Health checks
"cannot be changed here # health check":
  cluster:
    http2_protocol_options: {}
    health_checks:
    - { timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1,
        http_health_check: { path: /, request_headers_to_add: [{ header: { key: Host, value: a } }] } }
"cannot be removed # health check":
  cluster:
    http2_protocol_options: {}
    health_checks:
    - { timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1,
        http_health_check: { path: /, request_headers_to_remove: [":path"] } }
"cannot be changed here # gRPC check":
  cluster:
    http2_protocol_options: {}
    health_checks:
    - { timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1,
        grpc_health_check: { initial_metadata: [{ header: { key: host, value: a } }] } }
"starts no command # gRPC check":
  cluster:
    http2_protocol_options: {}
    health_checks:
    - { timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1,
        grpc_health_check: { initial_metadata: [{ header: { key: a, value: 100% } }] } }
"needs a name, since the cluster has several":
  cluster:
    health_checks:
    - { name: a, timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1, tcp_health_check: {} }
    - { timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1, tcp_health_check: {} }
"needs a method with a request body":
  cluster:
    http2_protocol_options: {}
    health_checks:
    - { timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1,
        http_health_check: { path: /, send: { text: "50" } } }
"but response_buffer_size is 1":
  cluster:
    http2_protocol_options: {}
    health_checks:
    - { timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1,
        http_health_check: { path: /, response_buffer_size: 1, receive: [{ text: "50" }, { binary: YQ== }] } }
"pairs of hexadecimal digits # text":
  cluster:
    http2_protocol_options: {}
    health_checks:
    - { timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1,
        tcp_health_check: { send: { text: PING } } }
"pairs of hexadecimal digits # odd length":
  cluster:
    http2_protocol_options: {}
    health_checks:
    - { timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1,
        http_health_check: { path: /, receive: [{ text: "200" }] } }

# Protocol options, circuit breakers and retry extensions
"excludes http_protocol_options": { cluster: { http_protocol_options: {}, http2_protocol_options: {} } }
"the name of its type as the key":
  cluster:
    typed_extension_protocol_options:
      http:
        "@type": EXT.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config: { http2_protocol_options: {} }
"needs HTTP/2 # typed options":
  cluster:
    health_checks: [{ timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1, grpc_health_check: {} }]
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": EXT.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config: { http_protocol_options: {} }
"needs HTTP/2 # the client's protocol":
  cluster:
    health_checks: [{ timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1, grpc_health_check: {} }]
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": EXT.upstreams.http.v3.HttpProtocolOptions
        use_downstream_protocol_config: {}
"must be a QuicUpstreamTransport":
  cluster:
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": EXT.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config: { http3_protocol_options: {} }
  client_tls: {}
"must be envoy.transport_sockets.quic":
  cluster:
    transport_socket: { name: a, typed_config: { "@type": EXT.transport_sockets.quic.v3.QuicUpstreamTransport, upstream_tls_context: { sni: a } } }
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": EXT.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config: { http3_protocol_options: {} }
"without alternate_protocols_cache_options":
  cluster:
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": EXT.upstreams.http.v3.HttpProtocolOptions
        auto_config: { http3_protocol_options: {} }
  client_tls: {}
"is also set in common_http_protocol_options":
  cluster: { max_requests_per_connection: 1, common_http_protocol_options: { max_requests_per_connection: 1 } }
"is also set in common_http_protocol_options # typed":
  cluster:
    max_requests_per_connection: 1
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": EXT.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config: { http_protocol_options: {} }
        common_http_protocol_options: { max_requests_per_connection: 1 }
"is not supported per host": { cluster: { circuit_breakers: { per_host_thresholds: [{ priority: HIGH, max_requests: 1 }] } } }
"finds an extension by its type # host predicate":
  action: { retry_policy: { retry_host_predicate: [{ name: envoy.retry_host_predicates.previous_hosts }] } }
"finds an extension by its type # retry priority":
  host: { retry_policy: { retry_priority: { name: envoy.retry_priorities.previous_priorities } } }

# Passwords and the names in certificates
"users: is empty":
  filter:
    "@type": EXT.filters.http.basic_auth.v3.BasicAuth
    users: { inline_string: "" }
"line 2 is not USER:HASH":
  filter:
    "@type": EXT.filters.http.basic_auth.v3.BasicAuth
    users: { inline_string: "# staff\nann" }
"has no {SHA} hash # MD5":
  filter:
    "@type": EXT.filters.http.basic_auth.v3.BasicAuth
    users: { inline_string: "ann:$apr1$c2VjcmV0$aaaaaaaaaaaaaaaaaaaaaa" }
"has no {SHA} hash # bcrypt in a route":
  per_route:
    "@type": EXT.filters.http.basic_auth.v3.BasicAuthPerRoute
    users: { inline_string: "ann:$2y$05$aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa" }
"not 28 characters long":
  filter:
    "@type": EXT.filters.http.basic_auth.v3.BasicAuth
    users: { inline_string: "ann:{SHA}c2VjcmV0c2VjcmV0c2VjcmV0MTI= " }
"ends with a carriage return":
  filter:
    "@type": EXT.filters.http.basic_auth.v3.BasicAuth
    users: { inline_string: "ann:{SHA}c2VjcmV0c2VjcmV0c2VjcmV0MTI=\r\n" }
"line 2 repeats the user of line 1":
  filter:
    "@type": EXT.filters.http.basic_auth.v3.BasicAuth
    users: { inline_string: "ann:{SHA}c2VjcmV0c2VjcmV0c2VjcmV0MTI=\nann:{SHA}c2VjcmV0c2VjcmV0c2VjcmV0MTI=" }
"has neither a CN nor":
  server_tls: { tls_certificates: [{ certificate_chain: { inline_string: NAMELESS_CERTIFICATE }, private_key: { inline_string: NAMELESS_KEY } }] }
"has neither a CN nor # QUIC, with an email address":
  quic_tls: { tls_certificates: [{ certificate_chain: { inline_string: EMAIL_CERTIFICATE }, private_key: { inline_string: EMAIL_KEY } }] }
"where it crashes Envoy # wrapped":
  chain:
    transport_socket:
      name: tap
      typed_config:
        "@type": EXT.transport_sockets.tap.v3.Tap
        common_config: { admin_config: { config_id: a } }
        transport_socket:
          name: quic
          typed_config: { "@type": EXT.transport_sockets.quic.v3.QuicDownstreamTransport, downstream_tls_context: { common_tls_context: *quic } }

# Balancing settings, header limits and TLVs
"excludes load_balancing_policy # subsets":
  cluster:
    lb_subset_config: {}
    load_balancing_policy:
      policies: [{ typed_extension_config: { name: a, typed_config: { "@type": EXT.load_balancing_policies.round_robin.v3.RoundRobin } } }]
"excludes load_balancing_policy # localities":
  cluster:
    common_lb_config: { locality_weighted_lb_config: {} }
    load_balancing_policy:
      policies: [{ typed_extension_config: { name: a, typed_config: { "@type": EXT.load_balancing_policies.round_robin.v3.RoundRobin } } }]
"cannot start with ClusterProvided":
  cluster:
    load_balancing_policy:
      policies: [{ typed_extension_config: { name: a, typed_config: { "@type": EXT.load_balancing_policies.cluster_provided.v3.ClusterProvided } } }]
"must start with ClusterProvided":
  cluster:
    type: ORIGINAL_DST
    lb_policy: CLUSTER_PROVIDED
    load_assignment: null
    load_balancing_policy:
      policies: [{ typed_extension_config: { name: a, typed_config: { "@type": EXT.load_balancing_policies.round_robin.v3.RoundRobin } } }]
"must be a prime number # typed policy":
  cluster:
    load_balancing_policy:
      policies: [{ typed_extension_config: { name: a, typed_config: { "@type": EXT.load_balancing_policies.maglev.v3.Maglev, table_size: 100 } } }]
"must be at least minimum_ring_size # typed policy":
  cluster:
    load_balancing_policy:
      policies: [{ typed_extension_config: { name: a, typed_config: { "@type": EXT.load_balancing_policies.ring_hash.v3.RingHash, maximum_ring_size: 32 } } }]
"must list a policy": { cluster: { load_balancing_policy: {} } }
"needs the type STRICT_DNS": { cluster: { common_lb_config: { consistent_hashing_lb_config: { use_hostname_for_hashing: true } } } }
"needs locality_weighted_lb_config": { cluster: { lb_subset_config: { locality_weight_aware: true } } }
"needs the fallback_policy KEYS_SUBSET": { cluster: { lb_subset_config: { subset_selectors: [{ keys: [a, b], fallback_keys_subset: [a] }] } } }
"some but not all of the selector's keys": { cluster: { lb_subset_config: { subset_selectors: [{ keys: [a], fallback_policy: KEYS_SUBSET }] } } }
"repeats the name of health_checks":
  cluster:
    health_checks:
    - { timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1, name: a, tcp_health_check: {} }
    - { timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1, name: a, tcp_health_check: {} }
"needs TLS in each transport socket":
  cluster:
    health_checks:
    - { timeout: 1s, interval: 1s, healthy_threshold: 1, unhealthy_threshold: 1, http_health_check: { path: /, use_alpn_protocol: true } }
"must not exceed max_request_headers_kb": { manager: { http2_protocol_options: { max_header_field_size_kb: 64 } } }
"must not exceed max_response_headers_kb":
  cluster: { http2_protocol_options: { max_header_field_size_kb: 128 }, common_http_protocol_options: { max_response_headers_kb: 64 } }
"is only for clusters": { manager: { common_http_protocol_options: { max_response_headers_kb: 64 } } }
"users: must be set": { filter: { "@type": EXT.filters.http.basic_auth.v3.BasicAuth } }
"either a value or a format_string":
  chain:
    filters:
    - name: tcp
      typed_config: { "@type": EXT.filters.network.tcp_proxy.v3.TcpProxy, stat_prefix: a, cluster: web, proxy_protocol_tlvs: [{ type: 240 }] }
