# A valid configuration with the features of an ordinary gateway. `compare.py` fills in the certificates.
static_resources:
  listeners:
  - name: https
    address: { socket_address: { address: 127.0.0.1, port_value: 8443 } }
    listener_filters:
    - name: tls_inspector
      typed_config: { "@type": EXT.filters.listener.tls_inspector.v3.TlsInspector }
    filter_chains:
    - filter_chain_match: { server_names: [shop.example.com], prefix_ranges: [{ address_prefix: 127.0.0.0, prefix_len: 8 }] }
      transport_socket:
        name: tls
        typed_config:
          "@type": EXT.transport_sockets.tls.v3.DownstreamTlsContext
          common_tls_context:
            alpn_protocols: [h2, http/1.1]
            tls_params: { tls_minimum_protocol_version: TLSv1_2, cipher_suites: [ECDHE-RSA-AES128-GCM-SHA256], ecdh_curves: [X25519] }
            tls_certificates:
            - { certificate_chain: { inline_string: RSA_CERTIFICATE }, private_key: { inline_string: RSA_KEY } }
      filters:
      - name: http
        typed_config:
          "@type": EXT.filters.network.http_connection_manager.v3.HttpConnectionManager
          stat_prefix: https
          use_remote_address: true
          stream_idle_timeout: 300s
          internal_address_config: { cidr_ranges: [{ address_prefix: 10.0.0.0, prefix_len: 8 }] }
          http2_protocol_options: { max_concurrent_streams: 100, initial_stream_window_size: 65536 }
          upgrade_configs: [{ upgrade_type: websocket }]
          access_log:
          - name: stdout
            filter: { response_flag_filter: { flags: [UH, UF] } }
            typed_config:
              "@type": EXT.access_loggers.stream.v3.StdoutAccessLog
              log_format: { json_format: { path: "%REQ(:PATH)%", code: "%RESPONSE_CODE%", time: "%START_TIME(%s)%" } }
          http_filters:
          - name: cors
            typed_config: { "@type": EXT.filters.http.cors.v3.Cors }
          - name: jwt
            typed_config:
              "@type": EXT.filters.http.jwt_authn.v3.JwtAuthentication
              providers:
                idp:
                  issuer: https://idp.example.com
                  remote_jwks: { http_uri: { uri: "https://idp.example.com/keys", cluster: api, timeout: 5s }, cache_duration: 600s }
              rules: [{ match: { prefix: /api }, requires: { provider_name: idp } }]
          - name: rbac
            typed_config:
              "@type": EXT.filters.http.rbac.v3.RBAC
              rules:
                policies:
                  office:
                    permissions: [{ url_path: { path: { prefix: /admin } } }]
                    principals: [{ remote_ip: { address_prefix: 192.0.2.0, prefix_len: 24 } }]
          - name: limit
            typed_config:
              "@type": EXT.filters.http.local_ratelimit.v3.LocalRateLimit
              stat_prefix: limit
              token_bucket: { max_tokens: 100, tokens_per_fill: 100, fill_interval: 1s }
              filter_enabled: { default_value: { numerator: 100 } }
              filter_enforced: { default_value: { numerator: 100 } }
          - name: authz
            typed_config:
              "@type": EXT.filters.http.ext_authz.v3.ExtAuthz
              grpc_service: { envoy_grpc: { cluster_name: api }, timeout: 1s }
          - name: router
            typed_config: { "@type": EXT.filters.http.router.v3.Router }
          route_config:
            response_headers_to_add: [{ header: { key: x-served-by, value: "%HOSTNAME%" } }]
            virtual_hosts:
            - name: shop
              domains: [shop.example.com, "*.shop.example.com"]
              request_headers_to_remove: [x-internal]
              typed_per_filter_config:
                cors:
                  "@type": EXT.filters.http.cors.v3.CorsPolicy
                  allow_origin_string_match: [{ safe_regex: { regex: 'https://[a-z]+\.example\.com' } }]
              routes:
              - match: { safe_regex: { regex: "/users/[0-9]+" }, headers: [{ name: x-beta, string_match: { exact: "1" } }] }
                request_headers_to_add: [{ header: { key: x-client, value: "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%" } }]
                route:
                  cluster: api
                  timeout: 15s
                  regex_rewrite: { pattern: { regex: "^/users/(.*)$" }, substitution: '/u/\1' }
                  retry_policy: { retry_on: 5xx, num_retries: 2, retry_back_off: { base_interval: 0.1s, max_interval: 1s } }
              - match:
                  path_match_policy:
                    name: template
                    typed_config: { "@type": EXT.path.match.uri_template.v3.UriTemplateMatchConfig, path_template: "/orders/{id}" }
                route: { cluster: web, request_mirror_policies: [{ cluster: api }] }
                typed_per_filter_config:
                  limit:
                    "@type": EXT.filters.http.local_ratelimit.v3.LocalRateLimit
                    stat_prefix: orders
                    token_bucket: { max_tokens: 10, fill_interval: 1s }
                    filter_enabled: { default_value: { numerator: 100 } }
                    filter_enforced: { default_value: { numerator: 100 } }
              - match: { path: /robots.txt }
                direct_response: { status: 200, body: { inline_string: "User-agent: *" } }
                typed_per_filter_config:
                  authz: { "@type": EXT.filters.http.ext_authz.v3.ExtAuthzPerRoute, disabled: true }
              - match: { path_separated_prefix: /old }
                redirect: { prefix_rewrite: /new, response_code: FOUND }
              - match: { prefix: / }
                route:
                  host_rewrite_literal: web.internal
                  weighted_clusters: { clusters: [{ name: web, weight: 90 }, { name: api, weight: 10 }] }
            - name: blog
              domains: [blog.example.com]
              routes: [{ match: { prefix: / }, route: { cluster: web, hash_policy: [{ cookie: { name: id, ttl: 3600s } }] } }]
  - name: database
    address: { socket_address: { address: 127.0.0.1, port_value: 5432 } }
    filter_chains:
    - filters:
      - name: tcp
        typed_config:
          "@type": EXT.filters.network.tcp_proxy.v3.TcpProxy
          stat_prefix: database
          cluster: web
          idle_timeout: 3600s
          access_log:
          - name: stdout
            typed_config:
              "@type": EXT.access_loggers.stream.v3.StdoutAccessLog
              log_format: { text_format_source: { inline_string: "%UPSTREAM_HOST% %BYTES_SENT%\n" } }
  clusters:
  - name: web
    connect_timeout: 1s
    lb_policy: RING_HASH
    circuit_breakers: { thresholds: [{ max_connections: 1000 }] }
    outlier_detection: { consecutive_5xx: 5, base_ejection_time: 30s, max_ejection_percent: 50 }
    health_checks:
    - { timeout: 1s, interval: 5s, unhealthy_threshold: 3, healthy_threshold: 1,
        http_health_check: { path: /healthz, expected_statuses: [{ start: 200, end: 300 }] } }
    load_assignment:
      cluster_name: web
      endpoints:
      - lb_endpoints:
        - { endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 8080 } } }, load_balancing_weight: 2 }
        - { endpoint: { address: { socket_address: { address: 127.0.0.2, port_value: 8080 } } }, load_balancing_weight: 1 }
  - name: api
    type: STRICT_DNS
    dns_refresh_rate: 5s
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": EXT.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config: { http2_protocol_options: { connection_keepalive: { interval: 30s, timeout: 5s } } }
    transport_socket:
      name: tls
      typed_config:
        "@type": EXT.transport_sockets.tls.v3.UpstreamTlsContext
        sni: api.example.com
        common_tls_context:
          tls_certificates:
          - { certificate_chain: { inline_string: EC_CERTIFICATE }, private_key: { inline_string: EC_KEY } }
          validation_context:
            trusted_ca: { inline_string: RSA_CERTIFICATE }
            match_typed_subject_alt_names: [{ san_type: DNS, matcher: { exact: api.example.com } }]
    load_assignment:
      cluster_name: api
      endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: localhost, port_value: 8443 } } } }] }]
