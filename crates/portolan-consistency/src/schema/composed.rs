//! Validates a large route configuration without the virtual hosts that an earlier validation has marked as valid.
//!
//! The validator reads a shorter message, with all other fields and the remaining hosts in their order. Only two rules connect a host with
//! its surroundings. The shape shows that no domain occurs twice, and a host whose direct response exceeds the limit is always read.

use portolan_analysis::internal::shape_of;
use portolan_core::internal::{Composed, Segment};
use portolan_core::well_known::ROUTE;
use portolan_resources::reflect::convert_typed_structs;

use super::structure::{Body, large_bodies, only_body_limit};
use super::typed_structs::validate;
use super::{Mark, Validator, Violation};
use crate::audience::Audience;

const HOST_PATH: &str = "virtual_hosts[";

/// A host in the shorter message.
struct ReadHost<'a> {
    segment: &'a Segment,
    /// In the route configuration.
    position: usize,
    has_violation: bool,
}

/// Returns the violations of the whole body, or `None` if only a validation of the whole body can find them.
pub(super) fn validate_composed(
    validator: &Validator,
    routes: &Composed,
    audience: Audience,
    mark: Mark,
) -> Option<Vec<Violation>> {
    if !shape_of(routes)?.has_unique_domains() {
        return None;
    }
    let body_limit = only_body_limit(Body::new(routes.rest().bytes()))?;
    let is_marked = |segment: &Segment| mark.is_set(audience, |own| segment.is_valid_for(own));
    let mut message = Vec::new();
    let mut hosts = Vec::new();
    let mut position = 0;
    for segment in routes.segments().iter() {
        let Some(host) = segment.host() else {
            message.extend_from_slice(segment.bytes());
            continue;
        };
        if !is_marked(segment) || large_bodies(Body::new(host), body_limit).next().is_some() {
            message.extend_from_slice(segment.bytes());
            hosts.push(ReadHost {
                segment,
                position,
                has_violation: false,
            });
        }
        position += 1;
    }
    if hosts.is_empty() && is_marked(routes.rest()) {
        return Some(Vec::new());
    }

    let mut violations = validate(validator, audience, ROUTE.as_str(), &message, true);
    for violation in &mut violations {
        if let Some((index, inside)) = split_at_host(&violation.path) {
            let host = hosts.get_mut(index)?;
            host.has_violation = true;
            violation.path = format!("{HOST_PATH}{}]{inside}", host.position);
        }
    }
    if violations.is_empty() {
        routes.rest().set_valid_for(mark.number(audience));
    }
    if violations.is_empty() || are_complete(&violations, validator, &message) {
        for host in hosts.iter().filter(|host| !host.has_violation) {
            host.segment.set_valid_for(mark.number(audience));
        }
    }
    Some(violations)
}

/// The index of the host at the start of a path, and the path after it.
fn split_at_host(path: &str) -> Option<(usize, &str)> {
    let (index, inside) = path.strip_prefix(HOST_PATH)?.split_once(']')?;
    Some((index.parse().ok()?, inside))
}

/// Whether the validation has certainly read each host of the message to its end.
fn are_complete(violations: &[Violation], validator: &Validator, message: &[u8]) -> bool {
    // A violation without a path can be an encoding error, which ends the walk. With a `TypedStruct`, the result omits some
    // violations that have counted towards the limit.
    violations.len() < validator.most
        && violations
            .iter()
            .all(|violation| !violation.path.is_empty())
        && convert_typed_structs(ROUTE.as_str(), message).is_none()
}
