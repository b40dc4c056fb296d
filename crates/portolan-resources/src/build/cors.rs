use std::time::Duration;

use portolan_types::envoy::extensions::filters::http::cors::v3::{Cors, CorsPolicy};

use super::escape::on_one_line;
use super::text::exactly;

/// The HTTP filter for CORS. It applies the [`cors_policy`] of the route or the virtual host.
///
/// The filter skips redirects and direct responses: they get no CORS headers, and their preflight requests no answer from it.
#[must_use]
pub fn cors() -> Cors {
    Cors {}
}

/// Allows scripts from these origins to read responses. Set it as the configuration of the filter [`cors`] on a route
/// or virtual host.
///
/// Envoy compares each origin but `*` literally, so `https://*.example` matches no subdomain. For that, use
/// [`wildcard_cors_policy`](super::wildcard_cors_policy).
#[must_use]
pub fn cors_policy<S: Into<String>>(origins: impl IntoIterator<Item = S>) -> CorsPolicy {
    CorsPolicy {
        allow_origin_string_match: origins.into_iter().map(exactly).collect(),
        ..CorsPolicy::default()
    }
}

/// Setters for CORS policies. gRPC clients NACK each such policy.
///
/// The items of a list are text. A CR, LF or NUL in them becomes a space.
pub trait CorsPolicyExt: Sized {
    /// Allows these methods, in addition to those that need no preflight request.
    #[must_use]
    #[doc(alias = "allow_methods")]
    fn with_methods<S: AsRef<str>>(self, methods: impl IntoIterator<Item = S>) -> Self;

    /// Allows these request headers.
    #[must_use]
    #[doc(alias = "allow_headers")]
    fn with_headers<S: AsRef<str>>(self, headers: impl IntoIterator<Item = S>) -> Self;

    /// Allows requests with cookies and other credentials.
    #[must_use]
    #[doc(alias = "allow_credentials")]
    fn with_credentials(self) -> Self;

    /// Lets scripts read these response headers, beside the few that browsers always expose. A CR, LF or NUL becomes a space.
    #[must_use]
    #[doc(alias = "expose_headers")]
    fn with_exposed_headers<S: AsRef<str>>(self, headers: impl IntoIterator<Item = S>) -> Self;

    /// Lets browsers cache the result of a preflight request for this time, in whole seconds. Their default is 5 s.
    #[must_use]
    fn with_max_age(self, age: Duration) -> Self;
}

impl CorsPolicyExt for CorsPolicy {
    fn with_methods<S: AsRef<str>>(mut self, methods: impl IntoIterator<Item = S>) -> Self {
        self.allow_methods = list(methods);
        self
    }

    fn with_headers<S: AsRef<str>>(mut self, headers: impl IntoIterator<Item = S>) -> Self {
        self.allow_headers = list(headers);
        self
    }

    fn with_credentials(mut self) -> Self {
        self.allow_credentials = Some(true);
        self
    }

    fn with_exposed_headers<S: AsRef<str>>(mut self, headers: impl IntoIterator<Item = S>) -> Self {
        self.expose_headers = list(headers);
        self
    }

    fn with_max_age(mut self, age: Duration) -> Self {
        self.max_age = age.as_secs().to_string();
        self
    }
}

/// The value of a header with several items. Envoy copies it into the response unchecked, where a line break would start another
/// header.
fn list<S: AsRef<str>>(items: impl IntoIterator<Item = S>) -> String {
    let mut list = String::new();
    for item in items {
        if !list.is_empty() {
            list += ", ";
        }
        list += &on_one_line(item.as_ref());
    }
    list
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_break_in_a_list_becomes_a_space() {
        let items = ["a\r\nx-added: 1", "b\0c"];
        let policy = cors_policy(["*"])
            .with_methods(items)
            .with_headers(items)
            .with_exposed_headers(items);
        for list in [
            policy.allow_methods,
            policy.allow_headers,
            policy.expose_headers,
        ] {
            assert_eq!(list, "a  x-added: 1, b c");
        }
    }
}
