//! The rules for settings of Envoy's routes that need no other resource. Each returns its faults with the path from the message to the field.

use portolan_core::internal::text::cut_chars;

use super::fault::{Fault, MAX_NAME};
use super::fields::{
    action, added_header, cors_policy, direct_response, entry, header, host, legacy_cors, route,
    route_retries, routes, text_test, weighted, wrapper,
};
use super::matches::{is_token, without_value};
use crate::schema::location::Location;
use crate::schema::structure::{Body, NamedField};

/// The default of `RouteAction.timeout`, in nanoseconds.
const DEFAULT_TIMEOUT: i128 = 15_000_000_000;

pub(super) fn faults(
    message: &str,
    body: Body<'_>,
    location: &Location<'_>,
) -> Vec<(String, Fault)> {
    match message {
        action::TYPE => Vec::from_iter(long_try_of_route(body)),
        host::TYPE => Vec::from_iter(long_try_of_host(body)),
        route::TYPE => Vec::from_iter(cors_without_upstream(body)),
        cors_policy::TYPE => impossible_origins(body, cors_policy::ORIGINS),
        legacy_cors::TYPE => impossible_origins(body, legacy_cors::ORIGINS),
        added_header::TYPE => Vec::from_iter(invalid_request_header(body, location)),
        _ => Vec::new(),
    }
}

fn long_try_of_route(forwarding: Body<'_>) -> Option<(String, Fault)> {
    let fault = long_try(forwarding.message(action::RETRIES)?)?;
    has_default_timeout(forwarding).then_some(fault)
}

/// The policy of a route replaces that of its host.
fn long_try_of_host(virtual_host: Body<'_>) -> Option<(String, Fault)> {
    let fault = long_try(virtual_host.message(host::RETRIES)?)?;
    let rules = virtual_host.all(host::ROUTES);
    let mut actions = rules.filter_map(|rule| rule.message(route::ACTION));
    let is_cut = actions.any(|own| !own.has(action::RETRIES) && has_default_timeout(own));
    is_cut.then_some(fault)
}

/// A try above an explicit `timeout` has no finding, because some meshes have that as their default.
fn long_try(policy: Body<'_>) -> Option<(String, Fault)> {
    if policy.duration(route_retries::TRY_TIMEOUT)? <= DEFAULT_TIMEOUT {
        return None;
    }
    let fault = Fault::new(
        "is above the 15s of a route without a timeout, so Envoy answers with 504 after 15s, and does not retry",
        "give the route a timeout that covers all tries, as with_timeout does",
    );
    Some(("retry_policy.per_try_timeout".to_owned(), fault))
}

/// Each of the two other fields replaces `timeout`, for all requests or for those of gRPC.
fn has_default_timeout(forwarding: Body<'_>) -> bool {
    let limits = [
        action::TIMEOUT,
        action::STREAM_DURATION,
        action::GRPC_TIMEOUT,
    ];
    !limits.into_iter().any(|field| forwarding.has(field))
}

/// The CORS filter passes a request whose route has no `RouteAction`.
fn cors_without_upstream(rule: Body<'_>) -> Option<(String, Fault)> {
    // Gateways answer for an invalid route with 500, and keep its policies.
    let is_answer = |response: Body<'_>| response.number(direct_response::STATUS) < 500;
    if !rule.has(route::REDIRECT) && !rule.message(route::RESPONSE).is_some_and(is_answer) {
        return None;
    }
    let is_cors = |pair: &Body<'_>| {
        let config = match pair.any(entry::VALUE) {
            Some((wrapper::TYPE, options)) if options.number(wrapper::DISABLED) == 0 => {
                options.any(wrapper::CONFIG)
            }
            config => config,
        };
        matches!(config, Some((cors_policy::TYPE, policy)) if policy.has(cors_policy::ORIGINS))
    };
    let key = rule.all(route::OVERRIDES).find(is_cors)?.text(entry::KEY);
    let fault = Fault::new(
        "the CORS filter skips redirects and direct responses, so these responses get no CORS headers",
        "add access-control-allow-origin with response_headers_to_add, or remove the policy",
    );
    let path = format!("{}[{:?}]", route::OVERRIDES.0, cut_chars(key, MAX_NAME));
    Some((path, fault))
}

/// A browser sends `scheme://host`, with a port if that is not the default, or `null`. A matcher that accepts `*` allows all origins.
fn impossible_origins(policy: Body<'_>, list: NamedField) -> Vec<(String, Fault)> {
    let literals = [
        text_test::EXACT,
        text_test::PREFIX,
        text_test::SUFFIX,
        text_test::CONTAINS,
    ];
    let mut faults = Vec::new();
    for (at, matcher) in policy.all(list).enumerate() {
        let Some(field) = literals.into_iter().find(|field| matcher.has(*field)) else {
            continue;
        };
        let origin = matcher.text(field);
        let is_bare = |(_, authority): (&str, &str)| !authority.contains('/');
        let fault = if origin == "*" || origin == "null" {
            continue;
        } else if origin.contains('*') {
            Fault::new(
                "has a *, which is no wildcard here, so this matcher allows no origin",
                "use a safe_regex such as https://[^.]+\\.example\\.com, as wildcard_cors_policy does",
            )
        } else if matcher.has(text_test::EXACT) && !origin.split_once("://").is_some_and(is_bare) {
            Fault::new(
                "is no origin that a browser sends, so this matcher allows none",
                "write the scheme and the host without a path or a final slash, such as https://app.example.com",
            )
        } else {
            continue;
        };
        faults.push((
            format!("{}[{at}].{}", list.0, field.0),
            fault.with_value(origin),
        ));
    }
    faults
}

/// Envoy accepts the name, and its HTTP/1 client then refuses to send the request. The validator reports pseudo-headers.
fn invalid_request_header(option: Body<'_>, location: &Location<'_>) -> Option<(String, Fault)> {
    let (parent, field) = location.field;
    let is_of_routes = [routes::TYPE, host::TYPE, route::TYPE, weighted::TYPE].contains(&parent);
    if field != "request_headers_to_add" || !is_of_routes {
        return None;
    }
    let name = option.message(added_header::HEADER)?.text(header::NAME);
    if is_token(name) || name.starts_with(':') {
        return None;
    }
    let fault = Fault::new(
        "is no valid name of a header, so requests to a backend with HTTP/1 fail with 503",
        "remove spaces, colons and other separators from the name",
    );
    Some((
        "header.key".to_owned(),
        fault.with_value(without_value(name)),
    ))
}
