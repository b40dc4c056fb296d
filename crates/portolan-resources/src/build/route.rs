use std::time::Duration;

use portolan_types::envoy::config::route::v3::header_matcher::HeaderMatchSpecifier;
use portolan_types::envoy::config::route::v3::rate_limit::Action as LimitEntry;
use portolan_types::envoy::config::route::v3::redirect_action::{
    PathRewriteSpecifier, SchemeRewriteSpecifier,
};
use portolan_types::envoy::config::route::v3::route::Action;
use portolan_types::envoy::config::route::v3::route_action::ClusterSpecifier;
use portolan_types::envoy::config::route::v3::route_match::PathSpecifier;
use portolan_types::envoy::config::route::v3::weighted_cluster::ClusterWeight;
use portolan_types::envoy::config::route::v3::{
    HeaderMatcher, RedirectAction, RetryPolicy, Route, RouteAction, RouteConfiguration, RouteMatch,
    VirtualHost, WeightedCluster,
};

use super::duration::duration;
use super::escape::{escaped_location, escaped_path};
use super::global_rate_limit::descriptor;
use super::text::{exactly, with_prefix};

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

/// One cluster of a [`split_route`]. It has the setters for [headers](super::HeadersExt) and [filters](super::FilterConfigExt).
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

/// Retries failed requests at most `retries` times. `retry_on` lists Envoy's conditions, such as `5xx,reset`.
///
/// gRPC clients use only the conditions `cancelled`, `deadline-exceeded`, `internal`, `resource-exhausted` and `unavailable`. They
/// NACK a policy with 0 retries. [`RetryPolicyExt`](super::gateway::RetryPolicyExt) has the setters.
#[must_use]
pub fn retry_policy(retry_on: impl Into<String>, retries: u32) -> RetryPolicy {
    RetryPolicy {
        retry_on: retry_on.into(),
        num_retries: Some(retries),
        ..RetryPolicy::default()
    }
}

/// Setters for routes. Timeouts, retries, rewrites and rate limits have no effect on redirects.
pub trait RouteExt: Sized {
    /// Matches only requests that have this header with exactly this value. To send a header, see
    /// [`HeadersExt`](super::HeadersExt).
    #[must_use]
    #[doc(alias = "headers")]
    fn with_header(self, name: impl Into<String>, value: impl Into<String>) -> Self;

    /// Sets the time for the complete response, retries included. Envoy's default is 15 s; zero disables the timeout.
    ///
    /// The default also ends a try with a longer timeout of its own, and a gRPC stream whose request is complete. Set zero for
    /// such streams.
    ///
    /// gRPC clients ignore it. Use [`with_max_stream_duration`](super::RouteActionExt::with_max_stream_duration) for them.
    #[must_use]
    fn with_timeout(self, timeout: Duration) -> Self;

    /// Retries failed requests, see [`retry_policy`].
    #[must_use]
    #[doc(alias = "retry_policy")]
    fn with_retries(self, policy: RetryPolicy) -> Self;

    /// Replaces the matched prefix of the path before the request is forwarded. gRPC clients send the path unchanged.
    ///
    /// To remove or replace whole segments, use [`with_replaced_prefix`](super::gateway::HttpRouteExt::with_replaced_prefix)
    /// instead; Envoy NACKs a route with both. This setter replaces characters, so the segments `/api/` and the replacement `/` turn
    /// `/api/users` into `//users`. Envoy ignores an empty replacement, and does not resolve a `..` in it. Characters that a path
    /// cannot contain, such as a space or `?`, are percent-encoded. Existing escapes stay.
    ///
    /// If only the replacement ends with a slash, the route no longer matches paths in which `..` follows the prefix. Otherwise
    /// `/img../admin` would pass the access rules for `/img`, and reach the backend as `/public/../admin`.
    #[must_use]
    fn with_prefix_rewrite(self, replacement: impl Into<String>) -> Self;

    /// Sends a descriptor with these entries to the rate limit service, see
    /// [`global_rate_limit`](super::global_rate_limit). Each call adds a descriptor. The request is allowed if the service
    /// allows all of them. gRPC clients ignore it.
    #[must_use]
    #[doc(alias = "rate_limits")]
    fn with_rate_limit(self, entries: impl IntoIterator<Item = LimitEntry>) -> Self;
}

impl RouteExt for Route {
    fn with_header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        let header = HeaderMatcher {
            name: name.into(),
            header_match_specifier: Some(HeaderMatchSpecifier::StringMatch(exactly(value))),
            ..HeaderMatcher::default()
        };
        self.r#match.get_or_insert_default().headers.push(header);
        self
    }

    fn with_timeout(self, timeout: Duration) -> Self {
        forwarding(self, |action| action.timeout = Some(duration(timeout)))
    }

    fn with_retries(self, policy: RetryPolicy) -> Self {
        forwarding(self, |action| action.retry_policy = Some(policy))
    }

    fn with_prefix_rewrite(mut self, replacement: impl Into<String>) -> Self {
        let replacement = escaped_path(&replacement.into());
        if let Some(requests) = &mut self.r#match
            && let Some(PathSpecifier::Prefix(prefix)) = &requests.path_specifier
            && replacement.ends_with('/')
            && !prefix.ends_with('/')
        {
            let mut dots = with_prefix(format!("{prefix}.."));
            dots.ignore_case = requests.case_sensitive == Some(false);
            requests.headers.push(HeaderMatcher {
                name: ":path".to_owned(),
                header_match_specifier: Some(HeaderMatchSpecifier::StringMatch(dots)),
                invert_match: true,
                ..HeaderMatcher::default()
            });
        }
        forwarding(self, |action| action.prefix_rewrite = replacement)
    }

    fn with_rate_limit(self, entries: impl IntoIterator<Item = LimitEntry>) -> Self {
        forwarding(self, |action| action.rate_limits.push(descriptor(entries)))
    }
}

pub(super) fn forwarding(mut route: Route, change: impl FnOnce(&mut RouteAction)) -> Route {
    if let Some(Action::Route(action)) = &mut route.action {
        change(action);
    }
    route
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
