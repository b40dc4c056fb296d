//! Fields that the pinned schema has, and that Envoy 1.40 lacks. `proto/unreleased.txt` lists them.
//!
//! Envoy ignores an unknown field by default, so the setting silently has no effect. These are warnings, because the
//! proxies may be newer.

use super::body::{Body, NamedField};
use super::reporter::Reporter;
use crate::schema::messages::message_named;

pub(in crate::schema) fn check(message: Body<'_>, reporter: &mut Reporter<'_>) {
    if !reporter.warns || !reporter.is_for_envoy {
        return;
    }
    let Some(plan) = message_named(reporter.message) else {
        return;
    };
    for (at, field) in plan.fields.iter().enumerate() {
        let is_unreleased = plan.unreleased & (1 << at) != 0;
        if is_unreleased && message.has(NamedField(field.name, field.number)) {
            reporter.warn(
                field.name,
                "is newer than Envoy 1.40, which ignores it".to_owned(),
                "remove the field, unless all your proxies are newer",
            );
        }
    }
}
