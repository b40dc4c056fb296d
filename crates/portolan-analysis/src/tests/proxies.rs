//! Proxies for protocols other than HTTP, remote code, and management servers in a `ConfigSource`.

use super::edges;

edges! {
    thrift_proxy: LISTENER r#"filter_chains { filters { typed_config { [@network.thrift_proxy.v3.ThriftProxy] { route_config { routes { route {
        weighted_clusters { clusters { name: "a" } } request_mirror_policies { cluster: "b" }
    } } } } } } }"# => [
        hard CLUSTER "a" "filter_chains[0].filters[0].thrift_proxy.route_config.routes[0].route.weighted_clusters.clusters[0].name",
        hard CLUSTER "b" "filter_chains[0].filters[0].thrift_proxy.route_config.routes[0].route.request_mirror_policies[0].cluster",
    ];

    redis_proxy: LISTENER r#"filter_chains { filters { typed_config { [@network.redis_proxy.v3.RedisProxy] {
        prefix_routes { routes { cluster: "a" } catch_all_route { cluster: "b" } } external_auth_provider { @GRPC }
    } } } }"# => [
        hard CLUSTER "a" "filter_chains[0].filters[0].redis_proxy.prefix_routes.routes[0].cluster",
        hard CLUSTER "b" "filter_chains[0].filters[0].redis_proxy.prefix_routes.catch_all_route.cluster",
        hard CLUSTER "c" "filter_chains[0].filters[0].redis_proxy.external_auth_provider.grpc_service.envoy_grpc.cluster_name",
    ];

    dubbo_proxy: LISTENER r#"filter_chains { filters { typed_config { [@network.dubbo_proxy.v3.DubboProxy] {
        multiple_route_config { route_config { routes { route { cluster: "a" } } } }
    } } } }"# => [hard CLUSTER "a" "filter_chains[0].filters[0].dubbo_proxy.multiple_route_config.route_config[0].routes[0].route.cluster"];

    generic_proxy: LISTENER r#"filter_chains { filters { typed_config { [@network.generic_proxy.v3.GenericProxy] {
        route_config { virtual_hosts { routes { on_no_match { action { name: "route" typed_config {
            [@network.generic_proxy.action.v3.RouteAction] { cluster: "a" }
        } } } } } }
    } } } }"# => [hard CLUSTER "a" "filter_chains[0].filters[0].generic_proxy.route_config.virtual_hosts[0].routes.on_no_match.action.route_action.cluster"];

    remote_wasm: EXTENSION_CONFIG r#"typed_config { [@http.wasm.v3.Wasm] { config { vm_config { code { remote @HTTP } } } } }"# => [
        hard CLUSTER "c" "wasm.config.vm_config.code.remote.http_uri.cluster"
    ];

    remote_wasm_that_may_fail: EXTENSION_CONFIG r#"typed_config { [@http.wasm.v3.Wasm] { config { fail_open: true vm_config { code { remote @HTTP } } } } }"# => [
        soft CLUSTER "c" "wasm.config.vm_config.code.remote.http_uri.cluster"
    ];

    remote_module: EXTENSION_CONFIG r#"typed_config { [@http.dynamic_modules.v3.DynamicModuleFilter] { dynamic_module_config { module { remote @HTTP } } } }"# => [
        hard CLUSTER "c" "dynamic_module_filter.dynamic_module_config.module.remote.http_uri.cluster"
    ];

    authorization_that_may_fail: EXTENSION_CONFIG r#"typed_config { [@http.ext_authz.v3.ExtAuthz] { @GRPC failure_mode_allow: true } }"# => [
        soft CLUSTER "c" "ext_authz.grpc_service.envoy_grpc.cluster_name"
    ];

    processor_of_a_route_that_may_fail: EXTENSION_CONFIG r#"typed_config { [@http.ext_proc.v3.ExtProcPerRoute] { overrides { @GRPC failure_mode_allow { value: true } } } }"# => [
        soft CLUSTER "c" "ext_proc_per_route.overrides.grpc_service.envoy_grpc.cluster_name"
    ];

    rate_limit_that_denies: EXTENSION_CONFIG r#"typed_config { [@http.ratelimit.v3.RateLimit] { failure_mode_deny: true rate_limit_service { @GRPC } } }"# => [
        hard CLUSTER "c" "rate_limit.rate_limit_service.grpc_service.envoy_grpc.cluster_name"
    ];

    management_server_of_endpoints: CLUSTER r#"name: "e" type: EDS eds_cluster_config { eds_config { api_config_source {
        cluster_names: "a" grpc_services { envoy_grpc { cluster_name: "b" } }
    } } }"# => [
        soft CLUSTER "a" "eds_cluster_config.eds_config.api_config_source.cluster_names[0]",
        soft CLUSTER "b" "eds_cluster_config.eds_config.api_config_source.grpc_services[0].envoy_grpc.cluster_name",
        elsewhere ENDPOINT "e" "name",
    ];

    glob_with_context_parameters: ENDPOINT r#"endpoints { leds_cluster_locality_config {
        leds_config @ADS leds_collection_name: "xdstp://a/e/*?b=2&a=1"
    } }"# => [hard LOCALITY_ENDPOINT "xdstp://a/e/*?a=1&b=2" "endpoints[0].leds_cluster_locality_config.leds_collection_name"];

    list_of_locality_endpoints: ENDPOINT r#"endpoints { leds_cluster_locality_config {
        leds_config @ADS leds_collection_name: "xdstp://a/envoy.config.endpoint.v3.LbEndpointCollection/e"
    } }"# => [hard ENDPOINT_LIST "xdstp://a/envoy.config.endpoint.v3.LbEndpointCollection/e" "endpoints[0].leds_cluster_locality_config.leds_collection_name"];
}
