//! A rule of Envoy 1.40 for the MCP filter, which the newer pinned schema has dropped.

use super::body::{Body, NamedField};
use super::reporter::Reporter;

pub(super) const FILTER: &str = "envoy.extensions.filters.http.mcp.v3.Mcp";
pub(super) const OVERRIDE: &str = "envoy.extensions.filters.http.mcp.v3.McpOverride";
const FILTER_LIMIT: NamedField = NamedField("max_request_body_size", 3);
const OVERRIDE_LIMIT: NamedField = NamedField("max_request_body_size", 2);

#[cfg(test)]
pub(super) const FIELDS: &[(&str, &[NamedField])] =
    &[(FILTER, &[FILTER_LIMIT]), (OVERRIDE, &[OVERRIDE_LIMIT])];

const MAX_BODY_SIZE: u64 = 10 << 20;

pub(super) fn body_limit(config: Body<'_>, reporter: &mut Reporter<'_>) {
    let field = if reporter.message == FILTER {
        FILTER_LIMIT
    } else {
        OVERRIDE_LIMIT
    };
    if config.wrapped(field) > Some(MAX_BODY_SIZE) {
        let says = format!("must be at most {MAX_BODY_SIZE} in Envoy 1.40");
        reporter.envoy(field.0, says, "lower it");
    }
}
