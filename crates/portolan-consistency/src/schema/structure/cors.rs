//! The texts of a CORS policy, which Envoy copies into response headers unchecked.

use super::body::{Body, NamedField};
use super::reporter::Reporter;

/// The policy of the filter and the older one of a route have the same numbers for these fields.
pub(super) const HEADER_VALUES: [NamedField; 4] = [
    NamedField("allow_methods", 2),
    NamedField("allow_headers", 3),
    NamedField("expose_headers", 4),
    NamedField("max_age", 5),
];

pub(super) fn policy(policy: Body<'_>, reporter: &mut Reporter<'_>) {
    for field in HEADER_VALUES {
        if policy.text(field).contains(['\r', '\n', '\0']) {
            // Envoy accepts the policy, so an error would deny a configuration that may serve requests today.
            reporter.warn(
                field.0,
                "has a CR, LF or NUL, which Envoy copies into the response, where it can start another header".to_owned(),
                "remove the character; in YAML, a text behind `|` or `>` ends with a line break, unless you write `>-`",
            );
        }
    }
}
