//! Finds access rules that fail because of the time at which Envoy selects a route.
//!
//! Envoy selects a route before the first filter, and creates only the filters that this route enables. It selects again only if a
//! filter clears the route cache.

use std::collections::BTreeSet;

use portolan_core::internal::protobuf;
use portolan_core::internal::text::cut_chars;

use super::fault::{Fault, MAX_NAME};
use super::fields::{
    authz_filter, authz_response, authz_service, entry, grpc_bridge, header_test, host,
    json_metadata, jwt, jwt_claim, jwt_provider, key_filter, key_forwarding, key_override,
    mcp_bridge, mcp_filter, metadata_test, password_filter, processor, route, route_match,
    state_filter, text_test, text_tests, transcoder, transform, value_test, wrapper,
};
use crate::schema::structure::{Body, NamedField};

/// The packages of the filters that never clear the route cache. The filters inside a wrapper count by themselves.
const KEEP_THE_ROUTE: &[&str] = &[
    "adaptive_concurrency",
    "admission_control",
    "api_key_auth",
    "bandwidth_limit",
    "basic_auth",
    "buffer",
    "cdn_loop",
    "composite",
    "compressor",
    "cors",
    "credential_injector",
    "csrf",
    "decompressor",
    "fault",
    "filter_chain",
    "grpc_stats",
    "grpc_web",
    "header_mutation",
    "header_to_metadata",
    "health_check",
    "local_ratelimit",
    "matching",
    "oauth2",
    "ratelimit",
    "rbac",
    "router",
    "set_metadata",
    "stateful_session",
    "tap",
];

/// `ExternalProcessor.RouteCacheAction.RETAIN`.
const RETAIN: u64 = 2;

/// Whether a filter can make Envoy select the route again. An unknown one can. A discovered filter has no `config`.
pub(super) fn may_reselect(package: Option<&str>, config: Option<(&str, Body<'_>)>) -> bool {
    if package.is_some_and(|package| KEEP_THE_ROUTE.contains(&package)) {
        return false;
    }
    let Some((message, config)) = config else {
        return true;
    };
    let is_set = |field| config.number(field) != 0;
    match message {
        authz_filter::TYPE => {
            is_set(authz_filter::RESELECTS) || config.has(authz_filter::RESELECTS_FOR)
        }
        processor::TYPE => {
            !is_set(processor::KEEPS_ROUTE) && config.number(processor::ROUTE_ACTION) != RETAIN
        }
        jwt::TYPE => providers(config).any(|own| own.number(jwt_provider::RESELECTS) != 0),
        json_metadata::TYPE => config.has(json_metadata::RULES),
        grpc_bridge::TYPE => is_set(grpc_bridge::UPGRADES),
        transcoder::TYPE => !is_set(transcoder::KEEPS_ROUTE),
        mcp_bridge::TYPE => !is_set(mcp_bridge::KEEPS_ROUTE),
        mcp_filter::TYPE => is_set(mcp_filter::RESELECTS),
        state_filter::TYPE => is_set(state_filter::RESELECTS),
        transform::TYPE => is_set(transform::RESELECTS),
        _ => true,
    }
}

/// Whether a filter makes Envoy select the route again for each request.
pub(super) fn always_reselects((message, config): (&str, Body<'_>)) -> bool {
    message == state_filter::TYPE && config.number(state_filter::RESELECTS) != 0
}

/// The request headers in which an authentication filter passes on the client's identity, in lower case. It omits those after which the
/// filter itself selects the route again.
pub(super) fn identity_headers((message, config): (&str, Body<'_>)) -> Vec<String> {
    let mut names = Vec::new();
    match message {
        key_filter::TYPE => {
            let forwarding = config.message(key_filter::FORWARDING);
            names.extend(forwarding.map(|own| own.text(key_forwarding::HEADER)));
        }
        password_filter::TYPE => names.push(config.text(password_filter::USER_HEADER)),
        jwt::TYPE => {
            for provider in providers(config).filter(|own| own.number(jwt_provider::RESELECTS) == 0)
            {
                names.push(provider.text(jwt_provider::PAYLOAD_HEADER));
                let claims = provider.all(jwt_provider::CLAIMS);
                names.extend(claims.map(|claim| claim.text(jwt_claim::HEADER)));
            }
        }
        authz_filter::TYPE if !may_reselect(None, Some((message, config))) => {
            let copied = config
                .message(authz_filter::HTTP)
                .and_then(|service| service.message(authz_service::RESPONSE))
                .and_then(|response| response.message(authz_response::TO_BACKEND));
            let patterns = copied.unwrap_or(Body::EMPTY).all(text_tests::PATTERNS);
            names.extend(patterns.map(|pattern| pattern.text(text_test::EXACT)));
        }
        _ => {}
    }
    names.retain(|name| !name.is_empty());
    names.into_iter().map(str::to_ascii_lowercase).collect()
}

/// The key of the override in `map` that makes an API key filter set this header.
pub(super) fn forwarding_override<'a>(
    body: Body<'a>,
    map: NamedField,
    header: &str,
) -> Option<&'a str> {
    body.all(map).find_map(|pair| {
        let (message, config) = match pair.any(entry::VALUE)? {
            (wrapper::TYPE, options) => options.any(wrapper::CONFIG)?,
            config => config,
        };
        if message != key_override::TYPE {
            return None;
        }
        let forwarding = config.message(key_override::FORWARDING)?;
        let own = forwarding.text(key_forwarding::HEADER);
        own.eq_ignore_ascii_case(header)
            .then(|| pair.text(entry::KEY))
    })
}

fn providers(filter: Body<'_>) -> impl Iterator<Item = Body<'_>> {
    let pairs = filter.all(jwt::PROVIDERS);
    pairs.filter_map(|pair| pair.message(entry::VALUE))
}

/// The position and the name of each ordinary header that a route matches.
pub(super) fn matched_headers(rule: Body<'_>) -> impl Iterator<Item = (usize, &str)> {
    let conditions = rule.message(route::MATCH).unwrap_or(Body::EMPTY);
    let names = conditions
        .all(route_match::HEADERS)
        .map(|test| test.text(header_test::NAME));
    names.enumerate().filter(|(_, name)| !name.starts_with(':'))
}

/// It is only an advisory, because the route may grant nothing, or another rule may test the client again.
pub(super) fn route_on_identity_header(header: &str, filter: &str) -> Fault {
    let filter = cut_chars(filter, MAX_NAME);
    let fault = Fault::new(
        format!(
            "Envoy selects the route before the filter {filter:?} sets this header, so the client's own value selects it, unless a later filter selects again for that request"
        ),
        "set clear_route_cache in the JWT provider or the ext_authz filter; for other filters, restrict the route with allowed_clients or an RBAC override",
    );
    fault.with_value(header)
}

/// The effect of an entry of `typed_per_filter_config` on its filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Switch {
    On,
    /// `FilterConfig.disabled`: Envoy does not create the filter.
    Omitted,
    /// The filter's own override: the filter exists, and lets the request pass.
    Skipped,
}

/// The routes of a virtual host, as far as they show that a request can start on a route without a filter.
#[derive(Debug, Default)]
pub(super) struct FirstRoutes<'a> {
    has_catch_all: bool,
    /// The filters with an override on a route that has only a path condition. Such a route may take all the requests in question.
    overridden: BTreeSet<&'a str>,
}

impl<'a> FirstRoutes<'a> {
    pub(super) fn of(virtual_host: Body<'a>) -> Self {
        let mut first = Self::default();
        for rule in virtual_host.all(host::ROUTES) {
            let conditions = rule.message(route::MATCH).unwrap_or(Body::EMPTY);
            if !has_only_path(conditions) {
                continue;
            }
            first.has_catch_all |= has_all_paths(conditions);
            let keys = rule.all(route::OVERRIDES).map(|pair| pair.text(entry::KEY));
            first.overridden.extend(keys);
        }
        first
    }

    /// Whether each path has a first route that inherits the setting for this filter.
    pub(super) fn inherit(&self, filter: &str) -> bool {
        self.has_catch_all && !self.overridden.contains(filter)
    }
}

pub(super) fn has_all_paths(conditions: Body<'_>) -> bool {
    conditions.has(route_match::PREFIX) && matches!(conditions.text(route_match::PREFIX), "" | "/")
}

pub(super) fn has_only_path(conditions: Body<'_>) -> bool {
    let of_path = [
        route_match::PREFIX,
        route_match::PATH,
        route_match::REGEX,
        route_match::SEGMENTS,
        route_match::TEMPLATE,
        route_match::CASE_SENSITIVE,
    ];
    let mut fields = protobuf::fields(conditions.as_bytes()).map_while(Result::ok);
    fields.all(|(number, _)| of_path.iter().any(|field| field.1 == number))
}

/// Whether a route requires dynamic metadata, which no request has before the first filter.
pub(super) fn needs_reselection(rule: Body<'_>) -> bool {
    let conditions = rule.message(route::MATCH).unwrap_or(Body::EMPTY);
    conditions.all(route_match::METADATA).any(|test| {
        let value = test.message(metadata_test::VALUE).unwrap_or(Body::EMPTY);
        let wants_absence =
            value.has(value_test::PRESENT) && value.number(value_test::PRESENT) == 0;
        let may_match_absence =
            wants_absence || value.has(value_test::NULL) || value.has(value_test::ANY);
        test.number(metadata_test::INVERT) == 0 && !may_match_absence
    })
}

/// For an override that enables an access filter which is omitted by default, behind a filter that can select the route again.
pub(super) fn omitted_access_filter(reselecting: &str, is_certain: bool) -> Fault {
    let reselecting = cut_chars(reselecting, MAX_NAME);
    let fault = Fault::new(
        format!(
            "this access filter is disabled by default, so Envoy skips it if the filter {reselecting:?} selects the route again"
        ),
        "replace the default's `disabled` or without_filter by the filter's own override: build::skip_ext_authz, skip_jwt or skip_rbac; basic_auth, api_key_auth and oauth2 have none, and need a filter chain in which they are always enabled",
    );
    fault.admitting_if(is_certain)
}

/// For an empty `FilterConfig` below the filter's own override that turns it off.
pub(super) fn still_skipped() -> Fault {
    let fault = Fault::new(
        "an empty FilterConfig does not undo the override that turns this access filter off further out, so each client is admitted",
        "use the filter's own override, such as build::require_ext_authz, require_jwt or rbac_per_route",
    );
    fault.admitting_if(true)
}
