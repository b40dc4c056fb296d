use portolan_types::envoy::config::core::v3::DataSource;
use portolan_types::envoy::config::core::v3::data_source::Specifier;
use portolan_types::envoy::config::route::v3::redirect_action::{
    PathRewriteSpecifier, SchemeRewriteSpecifier,
};
use portolan_types::envoy::config::route::v3::route::Action;
use portolan_types::envoy::config::route::v3::route_action::ClusterSpecifier;
use portolan_types::envoy::config::route::v3::route_match::PathSpecifier;
use portolan_types::envoy::config::route::v3::weighted_cluster::ClusterWeight;
use portolan_types::envoy::config::route::v3::{
    DirectResponseAction, RedirectAction, RetryPolicy, Route, RouteAction, RouteConfiguration,
    RouteMatch, VirtualHost, WeightedCluster,
};

use super::escape::escaped_location;

/// A route configuration.
///
/// Envoy does not validate the clusters of discovered routes: if a cluster does not exist, requests fail with 503.
#[must_use]
pub fn route_configuration(
    name: impl Into<String>,
    virtual_hosts: impl IntoIterator<Item = VirtualHost>,
) -> RouteConfiguration {
    RouteConfiguration {
        name: name.into(),
        virtual_hosts: virtual_hosts.into_iter().collect(),
        ..RouteConfiguration::default()
    }
}

/// A virtual host with the routes for these domains. The domain `*` matches every host, and a `*` at the start or the end of a
/// domain is a wildcard.
///
/// A request gets only the routes of the host with the most specific domain. So `shop.example` does not inherit the routes of
/// `*.example` or `*`, and responds with 404 if none of its own matches.
#[must_use]
pub fn virtual_host<S: Into<String>>(
    name: impl Into<String>,
    domains: impl IntoIterator<Item = S>,
    routes: impl IntoIterator<Item = Route>,
) -> VirtualHost {
    VirtualHost {
        name: name.into(),
        domains: domains.into_iter().map(Into::into).collect(),
        routes: routes.into_iter().collect(),
        ..VirtualHost::default()
    }
}

/// Routes requests whose path starts with `prefix` to `cluster`.
#[must_use]
pub fn prefix_route(prefix: impl Into<String>, cluster: impl Into<String>) -> Route {
    forward(prefix, ClusterSpecifier::Cluster(cluster.into()))
}

/// Splits requests whose path starts with `prefix` between clusters, in proportion to their weights.
#[must_use]
pub fn weighted_route<S: Into<String>>(
    prefix: impl Into<String>,
    clusters: impl IntoIterator<Item = (S, u32)>,
) -> Route {
    let backend = |(name, weight): (S, u32)| weighted_backend(name, weight);
    split_route(prefix, clusters.into_iter().map(backend))
}

/// One cluster of a [`split_route`]. It has the setters for [headers and filters](super::RouteScopeExt).
#[must_use]
pub fn weighted_backend(cluster: impl Into<String>, weight: u32) -> ClusterWeight {
    ClusterWeight {
        name: cluster.into(),
        weight: Some(weight),
        ..ClusterWeight::default()
    }
}

/// Like [`weighted_route`], with settings for each [`weighted_backend`].
///
/// Envoy NACKs a route whose weights add up to 0. gRPC clients use the weights, and ignore changes of headers.
#[must_use]
pub fn split_route(
    prefix: impl Into<String>,
    backends: impl IntoIterator<Item = ClusterWeight>,
) -> Route {
    let clusters = WeightedCluster {
        clusters: backends.into_iter().collect(),
        ..WeightedCluster::default()
    };
    forward(prefix, ClusterSpecifier::WeightedClusters(clusters))
}

/// Redirects requests whose path starts with `prefix` to the same URL with HTTPS. gRPC clients fail such calls.
#[must_use]
pub fn https_redirect(prefix: impl Into<String>) -> Route {
    redirect(
        prefix,
        RedirectAction {
            scheme_rewrite_specifier: Some(SchemeRewriteSpecifier::HttpsRedirect(true)),
            ..RedirectAction::default()
        },
    )
}

/// Redirects requests whose path starts with `prefix`, and replaces that prefix. The replacement must not be empty.
/// Characters that a path cannot contain are percent-encoded, except for `?`, `#` and existing escapes.
///
/// For whole segments or another status, use [`redirect`](super::redirect). gRPC clients fail such calls.
#[must_use]
pub fn prefix_redirect(prefix: impl Into<String>, replacement: impl Into<String>) -> Route {
    redirect(
        prefix,
        RedirectAction {
            path_rewrite_specifier: Some(PathRewriteSpecifier::PrefixRewrite(escaped_location(
                &replacement.into(),
            ))),
            ..RedirectAction::default()
        },
    )
}

/// Redirects requests whose path starts with `prefix` to the same path on another host, with the status 301.
///
/// Envoy copies `host` into the `location` unchanged; [`redirect`](super::redirect()) checks that it is a host. gRPC clients fail
/// such calls.
#[must_use]
pub fn host_redirect(prefix: impl Into<String>, host: impl Into<String>) -> Route {
    let action = RedirectAction {
        host_redirect: host.into(),
        ..RedirectAction::default()
    };
    redirect(prefix, action)
}

/// Lets Envoy itself respond to requests whose path starts with `prefix`. The body is text, and can be empty.
///
/// Envoy NACKs a status outside 200 to 599, and by default a body of more than 4,096 bytes. gRPC clients fail such calls.
#[must_use]
pub fn direct_response(prefix: impl Into<String>, status: u16, body: impl Into<String>) -> Route {
    let body = Some(body.into()).filter(|body| !body.is_empty());
    let response = DirectResponseAction {
        status: status.into(),
        body: body.map(|body| DataSource {
            specifier: Some(Specifier::InlineString(body)),
            ..DataSource::default()
        }),
        ..DirectResponseAction::default()
    };
    route(prefix, Action::DirectResponse(response))
}

/// Retries failed requests at most `retries` times. `retry_on` lists Envoy's conditions, such as `5xx,reset`.
///
/// gRPC clients use only the conditions `cancelled`, `deadline-exceeded`, `internal`, `resource-exhausted` and `unavailable`. They
/// NACK a policy with 0 retries. [`RetryPolicyExt`](super::RetryPolicyExt) has the setters.
#[must_use]
pub fn retry_policy(retry_on: impl Into<String>, retries: u32) -> RetryPolicy {
    RetryPolicy {
        retry_on: retry_on.into(),
        num_retries: Some(retries),
        ..RetryPolicy::default()
    }
}

fn forward(prefix: impl Into<String>, cluster: ClusterSpecifier) -> Route {
    let action = RouteAction {
        cluster_specifier: Some(cluster),
        ..RouteAction::default()
    };
    route(prefix, Action::Route(action))
}

pub(super) fn redirect(prefix: impl Into<String>, action: RedirectAction) -> Route {
    route(prefix, Action::Redirect(action))
}

pub(super) fn route(prefix: impl Into<String>, action: Action) -> Route {
    Route {
        r#match: Some(prefix_match(prefix)),
        action: Some(action),
        ..Route::default()
    }
}

pub(super) fn prefix_match(prefix: impl Into<String>) -> RouteMatch {
    RouteMatch {
        path_specifier: Some(PathSpecifier::Prefix(prefix.into())),
        ..RouteMatch::default()
    }
}

pub(super) fn with_path(mut route: Route, path: PathSpecifier) -> Route {
    route.r#match.get_or_insert_default().path_specifier = Some(path);
    route
}

/// Makes a route match the paths that start with these whole segments.
pub(super) fn with_segments(route: Route, prefix: &str) -> Route {
    // Envoy NACKs a separated prefix that ends with a slash.
    let path = match prefix.trim_end_matches('/') {
        "" => PathSpecifier::Prefix("/".to_owned()),
        segments => PathSpecifier::PathSeparatedPrefix(segments.to_owned()),
    };
    with_path(route, path)
}
