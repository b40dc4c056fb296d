//! The fields of a route that affect its requests, but appear in no other part of an explanation. `plan` names the changed ones.

use std::mem::take;

use portolan_types::envoy::config::route::v3::route::Action;
use portolan_types::envoy::config::route::v3::route_action::ClusterSpecifier;
use portolan_types::envoy::config::route::v3::weighted_cluster::ClusterWeight;
use portolan_types::envoy::config::route::v3::{Route, RouteAction, VirtualHost, WeightedCluster};
use prost::Message as _;

use super::routing::{Routed, weighted};
use crate::model::unmodelled::{UnmodelledFields, name_fields};

pub(super) fn of(routed: &Routed<'_>) -> UnmodelledFields {
    let mut settings = routed.table.settings.clone();
    add_route(&mut settings, routed.host.routes()[routed.at].clone());
    add_host(&mut settings, routed.host.config().clone());
    add_other_overrides(&mut settings, routed);
    settings
}

fn add_route(settings: &mut UnmodelledFields, mut route: Route) {
    let name = "the rewrite or the redirect";
    match &route.action {
        Some(Action::Route(action)) => settings.add_message(name, &only_rewrites(action)),
        Some(Action::Redirect(redirect)) => settings.add_message(name, redirect),
        _ => settings.add_message(name, &RouteAction::default()),
    }
    let mut of_clusters = Vec::new();
    match route.action.take() {
        Some(Action::Route(mut action)) => {
            match action.cluster_specifier.take() {
                Some(ClusterSpecifier::WeightedClusters(all)) => of_clusters = split_settings(all),
                // The explanation has the name.
                Some(ClusterSpecifier::Cluster(_)) | None => {}
                Some(other) => {
                    let mut bytes = Vec::new();
                    other.encode(&mut bytes);
                    settings.add("the choice of the cluster", &bytes);
                }
            }
            add_action(settings, action);
        }
        Some(Action::DirectResponse(response)) => {
            settings.add_message("direct_response", &response);
        }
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
    settings.add_message("a rare field of the route", &route);
}

/// The fields that decide about the path or the location. One request shows their result only for its own path.
pub(crate) fn rewrites_of(route: &Route) -> Vec<u8> {
    match &route.action {
        Some(Action::Route(action)) => only_rewrites(action).encode_to_vec(),
        Some(Action::Redirect(redirect)) => redirect.encode_to_vec(),
        _ => Vec::new(),
    }
}

fn only_rewrites(action: &RouteAction) -> RouteAction {
    RouteAction {
        prefix_rewrite: action.prefix_rewrite.clone(),
        regex_rewrite: action.regex_rewrite.clone(),
        path_rewrite_policy: action.path_rewrite_policy.clone(),
        ..RouteAction::default()
    }
}

/// Empty for a split that has only names and weights, which the explanation shows.
fn split_settings(mut split: WeightedCluster) -> Vec<u8> {
    let mut clusters = take(&mut split.clusters);
    // Runtime values can replace the weights, and so give requests to any of the clusters.
    if split.runtime_key_prefix.is_empty() {
        clusters.retain(|cluster| cluster.weight.unwrap_or_default() > 0);
        for cluster in &mut clusters {
            cluster.typed_per_filter_config.clear();
        }
    }
    for mut cluster in clusters {
        cluster.weight = None;
        let bare = ClusterWeight {
            name: cluster.name.clone(),
            ..ClusterWeight::default()
        };
        if cluster != bare || !split.runtime_key_prefix.is_empty() {
            split.clusters.push(cluster);
        }
    }
    split.encode_to_vec()
}

#[expect(deprecated, reason = "Istio still sets max_grpc_timeout")]
fn add_action(settings: &mut UnmodelledFields, mut action: RouteAction) {
    action.prefix_rewrite.clear();
    action.regex_rewrite = None;
    action.path_rewrite_policy = None;
    name_fields!(settings, action as RouteAction:
        timeout, idle_timeout, flush_timeout, max_stream_duration, max_grpc_timeout, retry_policy, hedge_policy,
        request_mirror_policies, metadata_match, hash_policy, priority, rate_limits, upgrade_configs, internal_redirect_policy,
        early_data_policy, path_rewrite, host_rewrite_specifier, append_x_forwarded_host, cluster_not_found_response_code);
    settings.add_message("a rare field of the action", &action);
}

#[expect(deprecated, reason = "Envoy still reads rate_limits")]
fn add_host(settings: &mut UnmodelledFields, mut host: VirtualHost) {
    host.require_tls = 0;
    host.typed_per_filter_config.clear();
    name_fields!(settings, host as VirtualHost, " of the virtual host":
        request_headers_to_add, request_headers_to_remove, response_headers_to_add, response_headers_to_remove,
        retry_policy, hedge_policy, request_mirror_policies, rate_limits, virtual_clusters, metadata,
        include_request_attempt_count, include_attempt_count_in_response, request_body_buffer_limit);
    settings.add_message("a rare field of the virtual host", &host);
}

/// The overrides for filters that are not in `http_filters`, such as those of an upgrade or of a cluster.
fn add_other_overrides(settings: &mut UnmodelledFields, routed: &Routed<'_>) {
    let route = &routed.host.routes()[routed.at];
    let of_clusters = weighted(route).map(|cluster| &cluster.typed_per_filter_config);
    let levels = of_clusters.chain([
        &route.typed_per_filter_config,
        &routed.host.config().typed_per_filter_config,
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
