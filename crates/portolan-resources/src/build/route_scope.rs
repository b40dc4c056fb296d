use portolan_types::envoy::config::core::v3::header_value_option::HeaderAppendAction;
use portolan_types::envoy::config::core::v3::{HeaderValue, HeaderValueOption};
use portolan_types::envoy::config::route::v3::weighted_cluster::ClusterWeight;
use portolan_types::envoy::config::route::v3::{
    FilterConfig, Route, RouteConfiguration, VirtualHost,
};
use prost::{Message, Name};

use super::escape::{literal_format, response_header_name};
use super::extension::packed_for_http;
use super::filter_switch::{InnerOverrides, off_switch};
use super::format::Format;

/// Setters that a route, a virtual host, a route configuration and one cluster of a weighted route have in common.
///
/// # Filters
/// Each of these messages can override the configuration of HTTP filters. The most specific override applies. gRPC
/// clients NACK a route configuration with an override for a filter that they lack, and `grpcio` also one with a
/// disabled filter.
///
/// # Headers
/// Each value is a [`Format`], which can have commands such as `%DOWNSTREAM_REMOTE_ADDRESS%`. To append a value, or to set one from
/// your model, use [`LiteralHeadersExt`].
///
/// A name is text. In the name of a response header, a colon, a space or a control character is percent-encoded, so that it cannot
/// set another header.
///
/// If several of these messages set a header, Envoy applies the outermost one last. It rejects changes of `host` and of names that
/// start with `:`. gRPC ignores these settings.
///
/// Envoy writes the header `server` afterwards. Set that one with `server_name` and `server_header_transformation` of the
/// connection manager.
///
/// ```
/// use portolan_resources::build;
/// use portolan_resources::build::all_setters::*;
///
/// let route = build::prefix_route("/", "web")
///     .with_request_header("x-tenant", "shop")
///     .without_request_header("x-debug")
///     .with_response_header("strict-transport-security", "max-age=31536000");
/// # drop(route);
/// ```
pub trait RouteScopeExt: Sized {
    /// Sets a header of the request to the backend. The backend never sees a value that the client sent, even if `value` is empty.
    #[must_use]
    #[doc(alias = "request_headers_to_add")]
    fn with_request_header(self, name: impl Into<String>, value: impl Into<Format>) -> Self;

    /// Removes a header from the request to the backend.
    #[must_use]
    #[doc(alias = "request_headers_to_remove")]
    fn without_request_header(self, name: impl Into<String>) -> Self;

    /// Sets a header of the response, and replaces the values that the backend sent.
    #[must_use]
    #[doc(alias = "response_headers_to_add")]
    fn with_response_header(self, name: impl Into<String>, value: impl Into<Format>) -> Self;

    /// Removes a header from the response.
    #[must_use]
    #[doc(alias = "response_headers_to_remove")]
    fn without_response_header(self, name: impl Into<String>) -> Self;

    /// Overrides the configuration of the filter `name`. Some filters have a separate message for this. `config` can also
    /// be an [`Any`](portolan_types::Any).
    #[must_use]
    #[doc(alias = "typed_per_filter_config")]
    fn with_filter_config<M: Message + Name>(self, name: impl Into<String>, config: &M) -> Self;

    /// Disables the filter `name`.
    ///
    /// Envoy omits such a filter for the whole request, by the route that it selects first. If a filter such as Lua or
    /// `json_to_metadata` then selects another route, **that route lacks the filter too**. For access filters, therefore prefer
    /// [`skip_jwt`](super::skip_jwt), [`skip_rbac`](super::skip_rbac) and `skip_ext_authz`. This setter uses them by itself if the
    /// routes inside already have overrides of that type under `name`.
    #[must_use]
    #[doc(alias = "disabled")]
    fn without_filter(self, name: impl Into<String>) -> Self {
        let disabled = FilterConfig {
            disabled: true,
            ..FilterConfig::default()
        };
        self.with_filter_config(name, &disabled)
    }
}

/// Like the header setters of [`RouteScopeExt`], for values that are text and no format, such as those of a tenant. gRPC clients ignore these settings.
///
/// A value arrives unchanged, unless HTTP forbids it:
///
/// - Envoy NACKs the whole route configuration for a CR, LF or NUL, and for a value above 16 KiB after escaping. The checks of
///   fields find both before the publication.
/// - Envoy responds with 503 if the header of a request has another control character than a tab, or an invalid name.
///
/// The setters for one header apply in the order of the calls: setting or removing it discards the values that you appended before.
pub trait LiteralHeadersExt: Sized {
    /// Sets a header of the request to the backend, and replaces the values that the client sent.
    #[must_use]
    #[doc(alias = "request_headers_to_add")]
    fn with_literal_request_header(self, name: impl Into<String>, value: impl AsRef<str>) -> Self;

    /// Sets a header of the response, and replaces the values that the backend sent.
    #[must_use]
    #[doc(alias = "response_headers_to_add")]
    fn with_literal_response_header(self, name: impl Into<String>, value: impl AsRef<str>) -> Self;

    /// Adds a value to a header of the request, behind those that the client sent.
    #[must_use]
    #[doc(alias = "request_headers_to_add", alias = "append_action")]
    fn with_appended_request_header(self, name: impl Into<String>, value: impl AsRef<str>) -> Self;

    /// Adds a value to a header of the response, behind those that the backend sent.
    #[must_use]
    #[doc(alias = "response_headers_to_add", alias = "append_action")]
    fn with_appended_response_header(self, name: impl Into<String>, value: impl AsRef<str>)
    -> Self;
}

macro_rules! setters {
    ($($message:ty)*) => {$(
        impl RouteScopeExt for $message {
            fn with_request_header(mut self, name: impl Into<String>, value: impl Into<Format>) -> Self {
                set(&mut self.request_headers_to_add, name.into(), value.into().0);
                self
            }

            fn without_request_header(mut self, name: impl Into<String>) -> Self {
                let name = name.into();
                forget(&mut self.request_headers_to_add, &name);
                self.request_headers_to_remove.push(name);
                self
            }

            fn with_response_header(mut self, name: impl Into<String>, value: impl Into<Format>) -> Self {
                let name = response_header_name(&name.into());
                set(&mut self.response_headers_to_add, name, value.into().0);
                self
            }

            fn without_response_header(mut self, name: impl Into<String>) -> Self {
                let name = name.into();
                forget(&mut self.response_headers_to_add, &response_header_name(&name));
                self.response_headers_to_remove.push(name);
                self
            }

            fn with_filter_config<M: Message + Name>(mut self, name: impl Into<String>, config: &M) -> Self {
                self.typed_per_filter_config.insert(name.into(), packed_for_http(config));
                self
            }

            fn without_filter(mut self, name: impl Into<String>) -> Self {
                let name = name.into();
                let switch = off_switch(self.inner_overrides(&name));
                self.typed_per_filter_config.insert(name, switch);
                self
            }
        }

        impl LiteralHeadersExt for $message {
            fn with_literal_request_header(self, name: impl Into<String>, value: impl AsRef<str>) -> Self {
                self.with_request_header(name, Format(literal_format(value.as_ref())))
            }

            fn with_literal_response_header(self, name: impl Into<String>, value: impl AsRef<str>) -> Self {
                self.with_response_header(name, Format(literal_format(value.as_ref())))
            }

            fn with_appended_request_header(mut self, name: impl Into<String>, value: impl AsRef<str>) -> Self {
                append(&mut self.request_headers_to_add, name.into(), value.as_ref());
                self
            }

            fn with_appended_response_header(mut self, name: impl Into<String>, value: impl AsRef<str>) -> Self {
                let name = response_header_name(&name.into());
                append(&mut self.response_headers_to_add, name, value.as_ref());
                self
            }
        }
    )*};
}

setters! { Route VirtualHost RouteConfiguration ClusterWeight }

fn set(added: &mut Vec<HeaderValueOption>, key: String, value: String) {
    forget(added, &key);
    added.push(option(
        key,
        value,
        HeaderAppendAction::OverwriteIfExistsOrAdd,
    ));
}

fn append(added: &mut Vec<HeaderValueOption>, key: String, text: &str) {
    added.push(option(
        key,
        literal_format(text),
        HeaderAppendAction::AppendIfExistsOrAdd,
    ));
}

fn option(key: String, value: String, action: HeaderAppendAction) -> HeaderValueOption {
    HeaderValueOption {
        header: Some(HeaderValue {
            key,
            value,
            ..HeaderValue::default()
        }),
        append_action: action.into(),
        // By default, Envoy leaves the client's value alone if the new value is empty.
        keep_empty_value: true,
        ..HeaderValueOption::default()
    }
}

/// Envoy removes headers before it adds them, so an earlier setter would win over a later removal.
fn forget(added: &mut Vec<HeaderValueOption>, name: &str) {
    let has_name = |header: &HeaderValue| header.key.eq_ignore_ascii_case(name);
    added.retain(|option| !option.header.as_ref().is_some_and(has_name));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::build::prefix_route;

    #[test]
    fn the_last_setter_for_a_header_wins() {
        let route = || prefix_route("/", "web");
        let first = || route().with_request_header("X-User", "a");
        assert_eq!(
            first().with_request_header("x-user", "b"),
            route().with_request_header("x-user", "b")
        );
        assert_eq!(
            first().without_request_header("x-user"),
            route().without_request_header("x-user")
        );
    }
}
