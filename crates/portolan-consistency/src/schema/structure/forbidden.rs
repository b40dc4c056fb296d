//! Deprecated fields and values that Envoy rejects by default. The schema's annotations mark them.
//!
//! They are warnings, because a runtime key can turn that check off. The texts do not propose the key, because Envoy 1.40 rejects a
//! missing `api_type` later anyway.

use super::body::{Body, NamedField};
use super::reporter::Reporter;
use crate::schema::messages::message_named;

/// The annotations name no successor.
const REMEDIES: [(&str, &str); 3] = [
    ("api_type", "set GRPC, DELTA_GRPC or REST"),
    ("collector_endpoint_version", "set HTTP_JSON or HTTP_PROTO"),
    (
        "dynamic_metadata",
        "use the action metadata, which has the same fields",
    ),
];

pub(in crate::schema) fn check(message: Body<'_>, reporter: &mut Reporter<'_>) {
    let Some(plan) = message_named(reporter.message).filter(|_| reporter.warns) else {
        return;
    };
    for forbidden in plan.forbidden {
        let field = NamedField(forbidden.name, forbidden.number);
        let says = match forbidden.value {
            None if message.has(field) => {
                "is deprecated, and Envoy rejects it by default".to_owned()
            }
            Some((number, _)) if message.number(field) as i32 != number => continue,
            Some((0, name)) => {
                format!("must be set: its default is {name}, which Envoy rejects")
            }
            Some((_, name)) => format!("is {name}, which Envoy rejects"),
            None => continue,
        };
        let own = REMEDIES.iter().find(|(name, _)| *name == forbidden.name);
        let remedy = own.map_or(
            "use the successor that Envoy's documentation of the field names",
            |(_, remedy)| *remedy,
        );
        reporter.warn(forbidden.name, says, remedy);
    }
}
