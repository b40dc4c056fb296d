//! The configurations of HTTP filters in routes, virtual hosts and route configurations.

use portolan_resources::reflect::{HTTP_FILTERS, two_types};

use super::body::{Body, NamedField};
use super::extension_kinds::{Kind, kind_of};
use super::formats::{ENTRY_KEY, ENTRY_VALUE};
use super::reporter::Reporter;
use super::unused::may_be_unused;

pub(super) const CONFIG: NamedField = NamedField("config", 1);
pub(super) const IS_OPTIONAL: NamedField = NamedField("is_optional", 2);
pub(super) const DISABLED: NamedField = NamedField("disabled", 3);
pub(super) const TOKEN_BUCKET: NamedField = NamedField("token_bucket", 3);

const WRAPPER: &str = "envoy.config.route.v3.FilterConfig";

/// The filters without a configuration for routes.
pub(super) const WITHOUT_ROUTE_TYPE: [&str; 3] = [
    "grpc_web.v3.GrpcWeb",
    "health_check.v3.HealthCheck",
    "router.v3.Router",
];

/// Checks the map `typed_per_filter_config` of a message.
pub(super) fn configurations(message: Body<'_>, map: NamedField, reporter: &mut Reporter<'_>) {
    for entry in message.all(map) {
        let fault = match entry.any(ENTRY_VALUE) {
            Some((WRAPPER, wrapper)) if wrapper.number(DISABLED) != 0 => None,
            Some((WRAPPER, wrapper)) if wrapper.number(IS_OPTIONAL) != 0 => None,
            Some((WRAPPER, wrapper)) if switches_on(wrapper) => None,
            Some((WRAPPER, wrapper)) => fault(wrapper.any(CONFIG)),
            config => fault(config),
        };
        if let Some((says, remedy)) = fault
            && !may_be_unused(Kind::HttpFilter, reporter.location)
        {
            let path = format!("{}[{:.100?}]", map.0, entry.text(ENTRY_KEY));
            reporter.envoy(path, says, remedy);
        }
    }
}

/// With `config: {}`, a route enables a filter that is disabled by default, and keeps the filter's own configuration.
fn switches_on(wrapper: Body<'_>) -> bool {
    wrapper.has(CONFIG) && wrapper.any(CONFIG).is_none()
}

fn fault(config: Option<(&str, Body<'_>)>) -> Option<(String, &'static str)> {
    let Some((name, config)) = config else {
        return Some(("has no configuration".into(), "set one with its @type"));
    };
    let filter = name.strip_prefix(HTTP_FILTERS).unwrap_or_default();
    let remedy = "use the type that the filter has for routes";
    if let Some((filter, route, false)) = two_types(name) {
        // Envoy does not compare the type of a configuration without fields.
        let says =
            format!("has the type {filter}, which is for the filter itself; a route needs {route}");
        return (!config.as_bytes().is_empty()).then_some((says, remedy));
    }
    if WITHOUT_ROUTE_TYPE.contains(&filter) {
        let says = format!("has the type {name}, and this filter has no configuration for routes");
        return Some((says, "remove the entry"));
    }
    if filter == "local_ratelimit.v3.LocalRateLimit" && !config.has(TOKEN_BUCKET) {
        return Some((
            "must have a token_bucket".into(),
            "set the limit of this route",
        ));
    }
    if !Kind::HttpFilter.excludes(name) {
        return None;
    }
    if kind_of(name) == Some(Kind::HttpFilter) {
        let says = format!("has the type {name}, which is only a part of a filter's configuration");
        return Some((says, remedy));
    }
    let says = format!("has the type {name}, which belongs to no HTTP filter");
    Some((says, remedy))
}
