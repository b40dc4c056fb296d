use std::time::Duration;

use portolan_types::envoy::config::core::v3::RuntimeFractionalPercent;
use portolan_types::envoy::config::route::v3::header_matcher::HeaderMatchSpecifier;
use portolan_types::envoy::config::route::v3::query_parameter_matcher::QueryParameterMatchSpecifier;
use portolan_types::envoy::config::route::v3::rate_limit::Action as LimitEntry;
use portolan_types::envoy::config::route::v3::redirect_action::{
    PathRewriteSpecifier, RedirectResponseCode,
};
use portolan_types::envoy::config::route::v3::route::Action;
use portolan_types::envoy::config::route::v3::route_action::hash_policy::{
    ConnectionProperties, Cookie, Header, PolicySpecifier,
};
use portolan_types::envoy::config::route::v3::route_action::{
    HashPolicy, HostRewriteSpecifier, RequestMirrorPolicy, UpgradeConfig,
};
use portolan_types::envoy::config::route::v3::route_match::PathSpecifier;
use portolan_types::envoy::config::route::v3::{
    HeaderMatcher, QueryParameterMatcher, RedirectAction, RetryPolicy, Route, RouteAction,
};
use portolan_types::envoy::r#type::matcher::v3::StringMatcher;
use portolan_types::envoy::r#type::v3::FractionalPercent;
use portolan_types::envoy::r#type::v3::fractional_percent::DenominatorType;

use super::duration::duration;
use super::error::{InvalidSetting, check_percent};
use super::escape::{escaped_location, escaped_path};
use super::global_rate_limit::descriptor;
use super::rewrite;
use super::route::{with_path, with_segments};
use super::text::{self, exactly, with_prefix, with_regex};

/// Setters for routes. They apply in any order, unless they state otherwise. A setter for forwarding, such as a timeout,
/// has no effect on a route with another kind of action, and neither has a setter for redirects.
///
/// # Matching
/// A setter for the path replaces the prefix with which the route was built. Paths are compared case-sensitively, and
/// without the query.
///
/// ```
/// use portolan_resources::build;
/// use portolan_resources::build::all_setters::*;
///
/// let routes = [
///     build::direct_response("/", 403, "").with_path_segments("/admin"),
///     build::prefix_route("/", "health").with_exact_path("/healthz"),
///     build::prefix_route("/", "users").with_path_regex("/users/[0-9]+"),
/// ];
/// # drop(routes);
/// ```
///
/// # Affinity
/// Each cluster of the route needs [`with_ring_hash`](super::ClusterExt::with_ring_hash) or
/// [`with_maglev`](super::ClusterExt::with_maglev). Affinity chooses the endpoint, and not the cluster of a weighted route. Of
/// several kinds, the first one that you set and that the request has decides. It has no effect on a route that does not forward.
pub trait HttpRouteExt: Sized {
    /// Sets the name, which appears in Envoy's access logs and errors.
    #[must_use]
    fn with_name(self, name: impl Into<String>) -> Self;

    /// Matches only this path.
    #[must_use]
    fn with_exact_path(self, path: impl Into<String>) -> Self;

    /// Matches the paths that start with these whole segments: `/api` matches `/api` and `/api/users`, but not `/apis`.
    ///
    /// Slashes at the end of `prefix` are ignored, so `/` matches every path. Envoy NACKs a prefix with `?` or `#`. gRPC clients
    /// NACK each prefix but `/`.
    #[must_use]
    #[doc(alias = "path_separated_prefix")]
    fn with_path_segments(self, prefix: impl Into<String>) -> Self;

    /// Matches the paths that this RE2 expression matches as a whole.
    ///
    /// By default, Envoy NACKs an expression whose program has more than 100 instructions.
    #[must_use]
    #[doc(alias = "safe_regex")]
    fn with_path_regex(self, regex: impl Into<String>) -> Self;

    /// Matches only requests with this method, which it converts to uppercase. A second call replaces the first, so give each method
    /// a route.
    ///
    /// gRPC clients accept it, but `grpcio` never chooses the route.
    #[must_use]
    fn with_method(self, method: impl Into<String>) -> Self;

    /// Matches only requests that have this header with exactly this value. To send a header, see
    /// [`RouteScopeExt`](super::RouteScopeExt).
    #[must_use]
    #[doc(alias = "headers")]
    fn with_header(self, name: impl Into<String>, value: impl Into<String>) -> Self;

    /// Matches only requests that have this header with a value that this RE2 expression matches as a whole.
    #[must_use]
    #[doc(alias = "safe_regex")]
    fn with_header_regex(self, name: impl Into<String>, regex: impl Into<String>) -> Self;

    /// Matches only requests whose first query parameter with this name has exactly this value. Each call adds a condition.
    ///
    /// Envoy does not decode the query, so `a%20b` differs from `a+b`. gRPC clients skip the route.
    #[must_use]
    #[doc(alias = "query_parameters")]
    fn with_query(self, name: impl Into<String>, value: impl Into<String>) -> Self;

    /// Like [`with_query`](Self::with_query), for a value that this RE2 expression matches as a whole.
    ///
    /// By default, Envoy NACKs an expression whose program has more than 100 instructions. gRPC clients skip the route.
    #[must_use]
    #[doc(alias = "query_parameters")]
    fn with_query_regex(self, name: impl Into<String>, regex: impl Into<String>) -> Self;

    /// Matches the paths that start with the whole segments `prefix`, and replaces these, in a forwarding route or a redirect.
    ///
    /// This is the Gateway API's `ReplacePrefixMatch`. Slashes at the end of both arguments are ignored, and the query stays.
    ///
    /// | `prefix` | `replacement` | `/api` | `/api/` | `/api/users` |
    /// |---|---|---|---|---|
    /// | `/api` | `/v2` | `/v2` | `/v2/` | `/v2/users` |
    /// | `/api` | `/`, or empty | `/` | `/` | `/users` |
    /// | `/` | `/v2` | `/v2/api` | `/v2/api/` | `/v2/api/users` |
    ///
    /// The length of the prefix does not count against Envoy's limit for a regex. The call replaces an earlier change of the path.
    /// A later setter for the matched path changes only the match, and paths without `prefix` then stay unchanged. If you turn the
    /// match's `case_sensitive` off, do so first. Envoy compares the normalized path, so a prefix with `//`, `/..` or a backslash
    /// matches no request.
    ///
    /// gRPC clients NACK each prefix but `/`, and send the path unchanged.
    ///
    /// # Errors
    /// As for [`with_replaced_path`](Self::with_replaced_path). Also if the route already matches an exact path, a regex, or a
    /// prefix other than `/` and `prefix`.
    #[doc(alias = "prefix_rewrite", alias = "regex_rewrite")]
    fn with_replaced_prefix(
        self,
        prefix: impl AsRef<str>,
        replacement: impl AsRef<str>,
    ) -> Result<Self, InvalidSetting>;

    /// Replaces the whole path, in a forwarding route or a redirect. The query stays, and an empty path means `/`. Envoy does not
    /// resolve a `..` in the new path.
    ///
    /// The call replaces an earlier change of the path, but Envoy NACKs a later `with_prefix_rewrite`. gRPC clients send the path
    /// unchanged.
    ///
    /// # Errors
    /// The route neither forwards nor redirects. Or the path does not start with a slash, or has `?`, `#`, a space, or a character
    /// outside printable ASCII.
    #[doc(alias = "regex_rewrite")]
    fn with_replaced_path(self, path: impl AsRef<str>) -> Result<Self, InvalidSetting>;

    /// Replaces the matched prefix of the path before the request is forwarded. gRPC clients send the path unchanged.
    ///
    /// To remove or replace whole segments, use [`with_replaced_prefix`](Self::with_replaced_prefix)
    /// instead; Envoy NACKs a route with both. This setter replaces characters, so the segments `/api/` and the replacement `/` turn
    /// `/api/users` into `//users`. Envoy ignores an empty replacement, and does not resolve a `..` in it. Characters that a path
    /// cannot contain, such as a space or `?`, are percent-encoded. Existing escapes stay.
    ///
    /// If only the replacement ends with a slash, the route no longer matches paths in which `..` follows the prefix. Otherwise
    /// `/img../admin` would pass the access rules for `/img`, and reach the backend as `/public/../admin`.
    #[must_use]
    fn with_prefix_rewrite(self, replacement: impl Into<String>) -> Self;

    /// Sets the `Host` that the backend receives. An empty text keeps the client's. gRPC clients ignore it.
    ///
    /// It has no effect on a route that does not forward. For a redirect, see [`Redirect`](crate::build::Redirect).
    #[must_use]
    #[doc(alias = "host_rewrite_literal")]
    fn with_host_rewrite(self, host: impl Into<String>) -> Self;

    /// Sets the time for the complete response, retries included. Envoy's default is 15 s; zero disables the timeout.
    ///
    /// The default also ends a try with a longer timeout of its own, and a gRPC stream whose request is complete. Set zero for
    /// such streams.
    ///
    /// gRPC clients ignore it. Use [`with_max_stream_duration`](Self::with_max_stream_duration) for them.
    #[must_use]
    fn with_timeout(self, timeout: Duration) -> Self;

    /// Limits the whole time of a request or call on a forwarding route. Zero disables the limit.
    ///
    /// This is the timeout of gRPC clients: a call fails with `DEADLINE_EXCEEDED` after this time, or after its own deadline if
    /// that is earlier. Envoy applies it instead of [`with_timeout`](Self::with_timeout), and counts from the start
    /// of the request.
    #[must_use]
    fn with_max_stream_duration(self, limit: Duration) -> Self;

    /// Retries failed requests, see [`retry_policy`](super::retry_policy). The retries of a [`failover`](super::failover()) still go to
    /// the next backend.
    #[must_use]
    #[doc(alias = "retry_policy")]
    fn with_retries(self, policy: RetryPolicy) -> Self;

    /// Sends a descriptor with these entries to the rate limit service, see
    /// [`global_rate_limit`](super::global_rate_limit). Each call adds a descriptor. The request is allowed if the service
    /// allows all of them. gRPC clients ignore it.
    #[must_use]
    #[doc(alias = "rate_limits")]
    fn with_rate_limit(self, entries: impl IntoIterator<Item = LimitEntry>) -> Self;

    /// Lets the requests of a forwarding route upgrade to WebSockets. Envoy otherwise responds to an upgrade with 403.
    ///
    /// The upgrade passes the same filters as any request. The cluster must use HTTP/1.1. gRPC clients ignore it.
    #[must_use]
    #[doc(alias = "upgrade_configs")]
    fn with_websockets(self) -> Self;

    /// Sends a copy of `percent` of the requests to `cluster`, and discards its responses. Each call adds a mirror.
    ///
    /// The share is rounded to one request in a million. The `Host` of a copy lacks Envoy's usual suffix `-shadow`. gRPC clients
    /// ignore mirrors.
    ///
    /// # Errors
    /// `percent` is not from 0 to 100, or the route does not forward.
    #[doc(alias = "request_mirror_policies")]
    fn with_mirror(self, cluster: impl Into<String>, percent: f64) -> Result<Self, InvalidSetting>;

    /// Sends the requests with the same value of this cookie to the same endpoint. It needs [ring hash or Maglev](Self#affinity).
    ///
    /// With a `lifetime`, Envoy sets a missing cookie, for the path `/`. It counts whole seconds, and zero means the browser's
    /// session. Pass `None` for a cookie that your backend sets. gRPC clients ignore it.
    ///
    /// # Errors
    /// The name is empty, or has a character that RFC 6265 forbids there, such as a space, `=` or `;`.
    #[doc(alias = "hash_policy")]
    fn with_cookie_affinity(
        self,
        name: impl Into<String>,
        lifetime: Option<Duration>,
    ) -> Result<Self, InvalidSetting>;

    /// Sends the requests with the same value of this header to the same endpoint. It needs [ring hash or Maglev](Self#affinity).
    ///
    /// gRPC clients accept it.
    #[must_use]
    #[doc(alias = "hash_policy")]
    fn with_header_affinity(self, name: impl Into<String>) -> Self;

    /// Sends the requests from the same IP address to the same endpoint. It needs [ring hash or Maglev](Self#affinity).
    ///
    /// [`with_trusted_hops`](crate::build::HttpConnectionManagerExt::with_trusted_hops) decides which address is the client's. gRPC clients
    /// ignore it.
    #[must_use]
    #[doc(alias = "hash_policy")]
    fn with_address_affinity(self) -> Self;

    /// Replaces the whole path of a redirect. The query stays, unless `path` has one.
    ///
    /// Characters that a path cannot contain are percent-encoded, except for `?`, `#` and existing escapes.
    #[must_use]
    #[doc(alias = "path_redirect")]
    fn with_redirect_path(self, path: impl Into<String>) -> Self;

    /// Redirects with the status 302 instead of 301, so that browsers do not store the redirect.
    #[must_use]
    #[doc(alias = "response_code")]
    fn with_temporary_redirect(self) -> Self;
}

impl HttpRouteExt for Route {
    fn with_name(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }

    fn with_exact_path(self, path: impl Into<String>) -> Self {
        with_path(self, PathSpecifier::Path(path.into()))
    }

    fn with_path_segments(self, prefix: impl Into<String>) -> Self {
        with_segments(self, &prefix.into())
    }

    fn with_path_regex(self, regex: impl Into<String>) -> Self {
        with_path(self, PathSpecifier::SafeRegex(text::regex(regex)))
    }

    fn with_method(mut self, method: impl Into<String>) -> Self {
        // No request could meet two such conditions.
        let headers = &mut self.r#match.get_or_insert_default().headers;
        headers.retain(|header| header.name != ":method");
        self.with_header(":method", method.into().to_ascii_uppercase())
    }

    fn with_header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        let header = HeaderMatcher {
            name: name.into(),
            header_match_specifier: Some(HeaderMatchSpecifier::StringMatch(exactly(value))),
            ..HeaderMatcher::default()
        };
        self.r#match.get_or_insert_default().headers.push(header);
        self
    }

    fn with_header_regex(mut self, name: impl Into<String>, regex: impl Into<String>) -> Self {
        let value = HeaderMatchSpecifier::StringMatch(with_regex(regex));
        let header = HeaderMatcher {
            name: name.into(),
            header_match_specifier: Some(value),
            ..HeaderMatcher::default()
        };
        self.r#match.get_or_insert_default().headers.push(header);
        self
    }

    fn with_query(self, name: impl Into<String>, value: impl Into<String>) -> Self {
        with_parameter(self, name.into(), exactly(value))
    }

    fn with_query_regex(self, name: impl Into<String>, regex: impl Into<String>) -> Self {
        with_parameter(self, name.into(), with_regex(regex))
    }

    fn with_replaced_prefix(
        self,
        prefix: impl AsRef<str>,
        replacement: impl AsRef<str>,
    ) -> Result<Self, InvalidSetting> {
        rewrite::replace_prefix(self, prefix.as_ref(), replacement.as_ref())
    }

    fn with_replaced_path(self, path: impl AsRef<str>) -> Result<Self, InvalidSetting> {
        rewrite::replace_path(self, path.as_ref())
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

    fn with_host_rewrite(self, host: impl Into<String>) -> Self {
        let host = HostRewriteSpecifier::HostRewriteLiteral(host.into());
        forwarding(self, |action| action.host_rewrite_specifier = Some(host))
    }

    fn with_timeout(self, timeout: Duration) -> Self {
        forwarding(self, |action| action.timeout = Some(duration(timeout)))
    }

    fn with_max_stream_duration(self, limit: Duration) -> Self {
        forwarding(self, |action| {
            let limits = action.max_stream_duration.get_or_insert_default();
            limits.max_stream_duration = Some(duration(limit));
        })
    }

    fn with_retries(self, mut policy: RetryPolicy) -> Self {
        forwarding(self, |action| {
            // A failover would otherwise retry its first backend.
            let previous = action.retry_policy.as_ref();
            policy.refresh_cluster_on_retry |=
                previous.is_some_and(|previous| previous.refresh_cluster_on_retry);
            action.retry_policy = Some(policy);
        })
    }

    #[expect(
        deprecated,
        reason = "Envoy still reads it, and its successor would change each route"
    )]
    fn with_rate_limit(self, entries: impl IntoIterator<Item = LimitEntry>) -> Self {
        forwarding(self, |action| action.rate_limits.push(descriptor(entries)))
    }

    fn with_websockets(self) -> Self {
        forwarding(self, |action| {
            // Envoy NACKs a second entry for the same type.
            let upgrades = &mut action.upgrade_configs;
            upgrades.retain(|upgrade| !upgrade.upgrade_type.eq_ignore_ascii_case("websocket"));
            upgrades.push(UpgradeConfig {
                upgrade_type: "websocket".to_owned(),
                ..UpgradeConfig::default()
            });
        })
    }

    fn with_mirror(
        mut self,
        cluster: impl Into<String>,
        percent: f64,
    ) -> Result<Self, InvalidSetting> {
        const CALL: &str = "with_mirror";
        check_percent(CALL, percent)?;
        let cluster: String = cluster.into();
        let Some(Action::Route(action)) = &mut self.action else {
            return Err(InvalidSetting::new(
                CALL,
                &cluster,
                "only a forwarding route can have a mirror",
            ));
        };
        let share = FractionalPercent {
            numerator: (percent * 10_000.0).round() as u32,
            denominator: DenominatorType::Million.into(),
        };
        action.request_mirror_policies.push(RequestMirrorPolicy {
            cluster,
            runtime_fraction: Some(RuntimeFractionalPercent {
                default_value: Some(share),
                ..RuntimeFractionalPercent::default()
            }),
            // A backend that routes by host would not know the name with the suffix.
            disable_shadow_host_suffix_append: true,
            ..RequestMirrorPolicy::default()
        });
        Ok(self)
    }

    fn with_cookie_affinity(
        self,
        name: impl Into<String>,
        lifetime: Option<Duration>,
    ) -> Result<Self, InvalidSetting> {
        let name: String = name.into();
        // Envoy copies the name into `set-cookie` unchecked, where a line break would start another header.
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "!#$%&'*+-.^_`|~".contains(c);
        if name.is_empty() || !name.chars().all(is_allowed) {
            let rule = "the name of a cookie consists of ASCII letters, digits and !#$%&'*+-.^_`|~";
            return Err(InvalidSetting::new("with_cookie_affinity", &name, rule));
        }
        let cookie = Cookie {
            name,
            ttl: lifetime.map(duration),
            // Without a path, a browser keeps one cookie for each directory.
            path: "/".to_owned(),
            ..Cookie::default()
        };
        Ok(with_hash(self, PolicySpecifier::Cookie(cookie)))
    }

    fn with_header_affinity(self, name: impl Into<String>) -> Self {
        let header = Header {
            // gRPC's metadata has only lowercase names.
            header_name: name.into().to_ascii_lowercase(),
            ..Header::default()
        };
        with_hash(self, PolicySpecifier::Header(header))
    }

    fn with_address_affinity(self) -> Self {
        let address = ConnectionProperties { source_ip: true };
        with_hash(self, PolicySpecifier::ConnectionProperties(address))
    }

    fn with_redirect_path(self, path: impl Into<String>) -> Self {
        let path = PathRewriteSpecifier::PathRedirect(escaped_location(&path.into()));
        redirecting(self, |action| action.path_rewrite_specifier = Some(path))
    }

    fn with_temporary_redirect(self) -> Self {
        let code = RedirectResponseCode::Found.into();
        redirecting(self, |action| action.response_code = code)
    }
}

fn with_parameter(mut route: Route, name: String, value: StringMatcher) -> Route {
    let requests = route.r#match.get_or_insert_default();
    requests.query_parameters.push(QueryParameterMatcher {
        name,
        query_parameter_match_specifier: Some(QueryParameterMatchSpecifier::StringMatch(value)),
    });
    route
}

fn with_hash(route: Route, input: PolicySpecifier) -> Route {
    let policy = HashPolicy {
        policy_specifier: Some(input),
        // Envoy otherwise combines all inputs, so a session would move whenever one of them changes.
        terminal: true,
    };
    forwarding(route, |action| action.hash_policy.push(policy))
}

fn forwarding(mut route: Route, change: impl FnOnce(&mut RouteAction)) -> Route {
    if let Some(Action::Route(action)) = &mut route.action {
        change(action);
    }
    route
}

fn redirecting(mut route: Route, change: impl FnOnce(&mut RedirectAction)) -> Route {
    if let Some(Action::Redirect(action)) = &mut route.action {
        change(action);
    }
    route
}
