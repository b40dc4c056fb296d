use portolan_types::envoy::config::route::v3::header_matcher::HeaderMatchSpecifier;
use portolan_types::envoy::config::route::v3::route_match::PathSpecifier;
use portolan_types::envoy::config::route::v3::{HeaderMatcher, Route};

use super::sealed::Sealed;
use super::text;

/// Setters that choose the requests of a route. A setter for the path replaces the prefix with which the route was built.
///
/// Paths are compared case-sensitively, and without the query.
///
/// ```
/// use portolan_resources::build;
/// use portolan_resources::build::setters::*;
///
/// let routes = [
///     build::direct_response("/", 403, "").with_path_segments("/admin"),
///     build::prefix_route("/", "health").with_exact_path("/healthz"),
///     build::prefix_route("/", "users").with_path_regex("/users/[0-9]+"),
/// ];
/// # drop(routes);
/// ```
pub trait RouteMatchExt: Sealed {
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

    /// Matches only requests that have this header with a value that this RE2 expression matches as a whole.
    #[must_use]
    #[doc(alias = "safe_regex")]
    fn with_header_regex(self, name: impl Into<String>, regex: impl Into<String>) -> Self;
}

impl RouteMatchExt for Route {
    fn with_exact_path(self, path: impl Into<String>) -> Self {
        with_path(self, PathSpecifier::Path(path.into()))
    }

    fn with_path_segments(self, prefix: impl Into<String>) -> Self {
        // Envoy NACKs a separated prefix that ends with a slash.
        let path = match prefix.into().trim_end_matches('/') {
            "" => PathSpecifier::Prefix("/".to_owned()),
            segments => PathSpecifier::PathSeparatedPrefix(segments.to_owned()),
        };
        with_path(self, path)
    }

    fn with_path_regex(self, regex: impl Into<String>) -> Self {
        with_path(self, PathSpecifier::SafeRegex(text::regex(regex)))
    }

    fn with_header_regex(mut self, name: impl Into<String>, regex: impl Into<String>) -> Self {
        let value = HeaderMatchSpecifier::StringMatch(text::with_regex(regex));
        let header = HeaderMatcher {
            name: name.into(),
            header_match_specifier: Some(value),
            ..HeaderMatcher::default()
        };
        self.r#match.get_or_insert_default().headers.push(header);
        self
    }
}

fn with_path(mut route: Route, path: PathSpecifier) -> Route {
    route.r#match.get_or_insert_default().path_specifier = Some(path);
    route
}
