//! Detects bodies that are not valid protobuf messages.

use portolan_core::internal::{BodyCheck, Composed, protobuf};
use portolan_core::{Name, Resource, TypeUrl};

use crate::{GateError, Proposal};

/// A resource whose body is not a valid protobuf message: the [reason](GateError::reason) why its snapshot was not
/// published.
///
/// The loop checks without a schema that each new or changed body is a complete sequence of fields. Write a
/// [gate](crate::Gate) to check the message type and its values.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "the body of {} {name:?} is not a valid protobuf message: invalid field at byte {at} of {len}",
    type_url.message_name()
)]
pub struct MalformedResource {
    type_url: TypeUrl,
    name: Name,
    at: usize,
    len: usize,
}

impl MalformedResource {
    /// The type of the resource.
    #[must_use]
    pub fn type_url(&self) -> &TypeUrl {
        &self.type_url
    }

    /// The name of the resource.
    #[must_use]
    pub fn name(&self) -> &Name {
        &self.name
    }
}

/// Returns an error for the first malformed body.
pub(crate) fn check<G>(proposal: &Proposal<'_, G>) -> Result<(), GateError> {
    let first = proposal.upserts().find_map(malformed);
    first.map_or(Ok(()), |found| Err(GateError::new(found)))
}

pub(crate) fn is_malformed(resource: &Resource) -> bool {
    malformed(resource).is_some()
}

pub(crate) fn malformed(resource: &Resource) -> Option<MalformedResource> {
    let at = BodyCheck::WellFormed.fault_of(resource, || {
        // Each virtual host is a complete field, so only the rest can have an error. The offset counts in the whole body.
        if let Some(routes) = Composed::of(resource) {
            first_error(routes.rest().bytes())?;
        }
        first_error(&resource.body())
    })?;
    Some(MalformedResource {
        type_url: resource.type_url().clone(),
        name: resource.name().clone(),
        at,
        len: resource.body().len(),
    })
}

/// The offset of the first invalid field.
fn first_error(body: &[u8]) -> Option<usize> {
    let mut fields = protobuf::fields(body);
    loop {
        let at = fields.offset();
        if fields.next()?.is_err() {
            return Some(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use portolan_core::Snapshot;
    use portolan_core::well_known::CLUSTER;

    use super::*;

    #[test]
    fn a_message_with_every_kind_of_field_is_valid() {
        let message = [
            &b"\x08\x96\x01"[..],                    // 1: varint
            b"\x11\x01\x02\x03\x04\x05\x06\x07\x08", // 2: 64 bits
            b"\x1a\x03abc",                          // 3: bytes
            b"\x23\x08\x01\x24",                     // 4: a group
            b"\x2d\x01\x02\x03\x04",                 // 5: 32 bits
            b"\x32\x00",                             // 6: no bytes
        ];
        assert_eq!(first_error(&message.concat()), None);
        assert_eq!(first_error(b""), None);
    }

    #[test]
    fn truncated_and_invalid_fields_are_found() {
        for (body, at) in [
            (&b"\x0a\x05abc"[..], 0),  // shorter than it says
            (b"\x0a\x01a\x11\x01", 3), // seven bytes are missing
            (b"\x00\x01", 0),          // field 0
            (b"\x0f", 0),              // no such wire type
            (b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", 0), // eleven bytes for a number
            (b"\x0a\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", 0), // longer than memory
            (b"\x08\x01\x24", 2),      // a group ends that is not open
            (b"\x23\x08\x01", 0),      // a group that stays open
            (b"\x23\x2c", 0),          // another group ends
            (b"<html>", 0),
            (b"{\"name\":\"a\"}", 0),
        ] {
            assert_eq!(first_error(body), Some(at), "{body:x?}");
        }
    }

    #[test]
    fn the_error_names_the_resource() {
        let mut builder = Snapshot::builder();
        for (name, body) in [("good", "\u{a}\u{1}a"), ("torn", "\u{a}\u{9}a")] {
            let resource = Resource::builder(CLUSTER, name, body.as_bytes());
            builder.insert(resource).unwrap();
        }
        let next = builder.build();
        let error = check(&Proposal::new(&"edge", None, &next)).unwrap_err();
        let found: &MalformedResource = error.reason().downcast_ref().unwrap();
        assert_eq!(
            (found.type_url(), found.name().as_str()),
            (&CLUSTER, "torn")
        );
        assert_eq!(
            error.to_string(),
            "the body of envoy.config.cluster.v3.Cluster \"torn\" is not a valid protobuf message: invalid \
             field at byte 0 of 3"
        );
        assert!(
            check(&Proposal::new(&"edge", Some(&next), &next)).is_ok(),
            "an unchanged resource is not checked again"
        );
    }
}
