# portolan bootstrap --id proxy-1 --cluster edge --host portolan
node:
  id: proxy-1
  cluster: edge
static_resources:
  clusters:
  - name: control_plane
    type: STRICT_DNS
    dns_lookup_family: V4_PREFERRED
    load_assignment:
      cluster_name: control_plane
      endpoints:
      - locality: {}
        lb_endpoints:
        - endpoint:
            address:
              socket_address:
                address: portolan
                port_value: 18000
        load_balancing_weight: 1
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config:
          http2_protocol_options:
            connection_keepalive:
              interval: 30s
              timeout: 10s
dynamic_resources:
  lds_config:
    ads: {}
    initial_fetch_timeout: 0s
    resource_api_version: V3
  cds_config:
    ads: {}
    initial_fetch_timeout: 0s
    resource_api_version: V3
  ads_config:
    api_type: DELTA_GRPC
    grpc_services:
    - envoy_grpc:
        cluster_name: control_plane
        authority: portolan:18000
    set_node_on_first_message_only: true
    transport_api_version: V3
layered_runtime:
  layers:
  - name: portolan
    static_layer:
      re2.max_program_size.error_level: 32768
