use std::time::Duration;

use portolan_types::envoy::config::core::v3::DataSource;
use portolan_types::envoy::config::core::v3::data_source::Specifier;
use portolan_types::envoy::config::route::v3::redirect_action::{
    PathRewriteSpecifier, RedirectResponseCode,
};
use portolan_types::envoy::config::route::v3::route::Action;
use portolan_types::envoy::config::route::v3::route_action::UpgradeConfig;
use portolan_types::envoy::config::route::v3::{DirectResponseAction, RedirectAction, Route};

use super::duration::duration;
use super::escape::escaped_location;
use super::route::{forwarding, redirect, route};
use super::sealed::Sealed;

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

/// Setters for the action of a route. Each one has no effect on a route with another kind of action.
pub trait RouteActionExt: Sealed {
    /// Lets the requests of a forwarding route upgrade to WebSockets. Envoy otherwise responds to an upgrade with 403.
    ///
    /// The upgrade passes the same filters as any request. The cluster must use HTTP/1.1. gRPC clients ignore it.
    #[must_use]
    #[doc(alias = "upgrade_configs")]
    fn with_websockets(self) -> Self;

    /// Limits the whole time of a request or call on a forwarding route. Zero disables the limit.
    ///
    /// This is the timeout of gRPC clients: a call fails with `DEADLINE_EXCEEDED` after this time, or after its own deadline if
    /// that is earlier. Envoy applies it instead of [`with_timeout`](super::RouteExt::with_timeout), and counts from the start
    /// of the request.
    #[must_use]
    fn with_max_stream_duration(self, limit: Duration) -> Self;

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

impl RouteActionExt for Route {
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

    fn with_max_stream_duration(self, limit: Duration) -> Self {
        forwarding(self, |action| {
            let limits = action.max_stream_duration.get_or_insert_default();
            limits.max_stream_duration = Some(duration(limit));
        })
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

fn redirecting(mut route: Route, change: impl FnOnce(&mut RedirectAction)) -> Route {
    if let Some(Action::Redirect(action)) = &mut route.action {
        change(action);
    }
    route
}
