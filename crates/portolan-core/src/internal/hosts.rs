//! Divides an encoded route configuration at its virtual hosts, which many route configurations share.

use super::field_numbers::route_configuration;
use super::protobuf::fields;

/// The length of a virtual host with one route, by which room for the segments is reserved.
const SHORT_HOST_LEN: usize = 96;
const MAX_RESERVED: usize = 1024;

/// Returns segments that give `routes` when they are joined. Each virtual host is a segment, with the key and the length of its
/// field. So are the other fields between two hosts, and the rest of a malformed message.
#[must_use]
pub fn split_at_hosts(routes: &[u8]) -> Vec<&[u8]> {
    let mut segments = Vec::with_capacity(MAX_RESERVED.min(routes.len() / SHORT_HOST_LEN));
    let mut segment_start = 0;
    let mut field_start = 0;
    for (number, _, encoded) in fields(routes).encoded().map_while(Result::ok) {
        let field_end = field_start + encoded.len();
        if number == route_configuration::VIRTUAL_HOSTS {
            if segment_start < field_start {
                segments.push(&routes[segment_start..field_start]);
            }
            segments.push(encoded);
            segment_start = field_end;
        }
        field_start = field_end;
    }
    if segment_start < routes.len() {
        segments.push(&routes[segment_start..]);
    }
    segments
}

/// The encoded `VirtualHost`, if a result of [`split_at_hosts`] is one. Decoders treat another wire type as an unknown field.
pub(crate) fn host_in(segment: &[u8]) -> Option<&[u8]> {
    let mut fields = fields(segment);
    match fields.next()? {
        Ok((route_configuration::VIRTUAL_HOSTS, value)) if fields.offset() == segment.len() => {
            value.bytes()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_host_is_a_segment_and_other_bytes_stay_together() {
        let segments: [&[u8]; 4] = [
            b"\x0a\x01r\x38\x01",
            b"\x12\x01a",
            b"\x12\x01b",
            b"\x38\x01\x12\x09cut",
        ];
        assert_eq!(split_at_hosts(&segments.concat()), segments);
        assert_eq!(
            segments.map(host_in),
            [None, Some(&b"a"[..]), Some(&b"b"[..]), None]
        );
        assert_eq!(host_in(b"\x10\x01"), None);
    }
}
