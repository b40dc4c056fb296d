//! The fields of a route that affect its requests, but appear in no other part of an explanation. `plan` names the changed ones.

use portolan_types::envoy::config::route::v3::route::Action;
use portolan_types::envoy::config::route::v3::route_action::ClusterSpecifier;
use portolan_types::envoy::config::route::v3::weighted_cluster::ClusterWeight;
use portolan_types::envoy::config::route::v3::{Route, RouteAction, VirtualHost};
use prost::Message as _;

use super::routing::{Routed, weighted};
use crate::model::unmodelled::{UnmodelledFields, name_fields};

pub(super) fn of(routed: &Routed<'_>) -> UnmodelledFields {
    let mut settings = routed.table.settings.clone();
    add_route(&mut settings, routed.host.routes[routed.at].clone());
    add_host(&mut settings, routed.host.config.clone());
    add_other_overrides(&mut settings, routed);
    settings
}

fn add_route(settings: &mut UnmodelledFields, mut route: Route) {
    let mut of_clusters = Vec::new();
    for cluster in weighted(&route) {
        let rest = ClusterWeight {
            name: String::new(),
            weight: None,
            typed_per_filter_config: Default::default(),
            ..cluster.clone()
        };
        of_clusters.extend(rest.encode_to_vec());
    }
    match route.action.take() {
        Some(Action::Route(mut action)) => {
            if let Some(ClusterSpecifier::WeightedClusters(mut all)) =
                action.cluster_specifier.take()
            {
                all.clusters.clear();
                of_clusters.extend(all.encode_to_vec());
            }
            add_action(settings, action);
        }
        Some(Action::DirectResponse(response)) => {
            settings.add("direct_response", &response.encode_to_vec());
        }
        // The explanation has the status and the location.
        Some(Action::Redirect(_)) => {}
        other => route.action = other,
    }
    settings.add("weighted_clusters", &of_clusters);
    route.name.clear();
    route.r#match = None;
    route.typed_per_filter_config.clear();
    name_fields!(settings, route as Route:
        request_headers_to_add, request_headers_to_remove, response_headers_to_add, response_headers_to_remove,
        metadata, decorator, tracing, stat_prefix, request_body_buffer_limit, route_specifiers);
    settings.add("a rare field of the route", &route.encode_to_vec());
}

fn add_action(settings: &mut UnmodelledFields, mut action: RouteAction) {
    // The explanation has the result of these rewrites.
    action.prefix_rewrite.clear();
    action.regex_rewrite = None;
    action.path_rewrite_policy = None;
    name_fields!(settings, action as RouteAction:
        timeout, idle_timeout, flush_timeout, max_stream_duration, retry_policy, hedge_policy, request_mirror_policies,
        metadata_match, hash_policy, priority, rate_limits, upgrade_configs, internal_redirect_policy, early_data_policy,
        path_rewrite, host_rewrite_specifier, append_x_forwarded_host, cluster_not_found_response_code);
    settings.add("a rare field of the action", &action.encode_to_vec());
}

fn add_host(settings: &mut UnmodelledFields, mut host: VirtualHost) {
    host.require_tls = 0;
    host.typed_per_filter_config.clear();
    name_fields!(settings, host as VirtualHost, " of the virtual host":
        request_headers_to_add, request_headers_to_remove, response_headers_to_add, response_headers_to_remove,
        retry_policy, hedge_policy, request_mirror_policies, rate_limits, virtual_clusters, metadata,
        include_request_attempt_count, include_attempt_count_in_response, request_body_buffer_limit);
    settings.add("a rare field of the virtual host", &host.encode_to_vec());
}

/// The overrides for filters that are not in `http_filters`, such as those of an upgrade or of a cluster.
fn add_other_overrides(settings: &mut UnmodelledFields, routed: &Routed<'_>) {
    let route = &routed.host.routes[routed.at];
    let of_clusters = weighted(route).map(|cluster| &cluster.typed_per_filter_config);
    let levels = of_clusters.chain([
        &route.typed_per_filter_config,
        &routed.host.config.typed_per_filter_config,
        &routed.table.config.typed_per_filter_config,
    ]);
    let mut others = Vec::new();
    for (name, config) in levels.flatten() {
        let filters = &routed.manager.filters;
        if filters.iter().all(|filter| filter.name != *name) {
            others.push((name, &config.type_url, &config.value));
        }
    }
    settings.add("typed_per_filter_config", &others);
}
