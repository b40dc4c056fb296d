use std::time::Duration;

use portolan_types::envoy::config::core::v3::RuntimeFractionalPercent;
use portolan_types::envoy::config::route::v3::query_parameter_matcher::QueryParameterMatchSpecifier;
use portolan_types::envoy::config::route::v3::route::Action;
use portolan_types::envoy::config::route::v3::route_action::hash_policy::{
    ConnectionProperties, Cookie, Header, PolicySpecifier,
};
use portolan_types::envoy::config::route::v3::route_action::{
    HashPolicy, HostRewriteSpecifier, RequestMirrorPolicy,
};
use portolan_types::envoy::config::route::v3::{QueryParameterMatcher, Route};
use portolan_types::envoy::r#type::matcher::v3::StringMatcher;
use portolan_types::envoy::r#type::v3::FractionalPercent;
use portolan_types::envoy::r#type::v3::fractional_percent::DenominatorType;

use super::rewrite;
use crate::build::duration::duration;
use crate::build::error::{InvalidSetting, check_percent};
use crate::build::route::{RouteExt as _, forwarding};
use crate::build::sealed::Sealed;
use crate::build::text::{exactly, with_regex};

/// Matches, rewrites, mirrors and affinity for routes.
///
/// # Affinity
/// Each cluster of the route needs [`with_ring_hash`](super::HashBalancerExt::with_ring_hash) or
/// [`with_maglev`](super::HashBalancerExt::with_maglev). Affinity chooses the endpoint, and not the cluster of a weighted route. Of
/// several kinds, the first one that you set and that the request has decides. It has no effect on a route that does not forward.
pub trait HttpRouteExt: Sealed {
    /// Matches only requests with this method, which it converts to uppercase. A second call replaces the first, so give each method
    /// a route.
    ///
    /// gRPC clients accept it, but `grpcio` never chooses the route.
    #[must_use]
    fn with_method(self, method: impl Into<String>) -> Self;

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

    /// Sets the `Host` that the backend receives. An empty text keeps the client's. gRPC clients ignore it.
    ///
    /// It has no effect on a route that does not forward. For a redirect, see [`Redirect`](crate::build::Redirect).
    #[must_use]
    #[doc(alias = "host_rewrite_literal")]
    fn with_host_rewrite(self, host: impl Into<String>) -> Self;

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
    /// [`with_trusted_hops`](crate::build::TrustedHopsExt::with_trusted_hops) decides which address is the client's. gRPC clients
    /// ignore it.
    #[must_use]
    #[doc(alias = "hash_policy")]
    fn with_address_affinity(self) -> Self;
}

impl HttpRouteExt for Route {
    fn with_method(mut self, method: impl Into<String>) -> Self {
        // No request could meet two such conditions.
        let headers = &mut self.r#match.get_or_insert_default().headers;
        headers.retain(|header| header.name != ":method");
        self.with_header(":method", method.into().to_ascii_uppercase())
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

    fn with_host_rewrite(self, host: impl Into<String>) -> Self {
        let host = HostRewriteSpecifier::HostRewriteLiteral(host.into());
        forwarding(self, |action| action.host_rewrite_specifier = Some(host))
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
