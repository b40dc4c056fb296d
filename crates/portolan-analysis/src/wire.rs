//! Reads and writes single fields of an encoded message.

use std::time::Duration;

use portolan_core::internal::field_numbers::duration;
use portolan_core::internal::protobuf::{self, Value, Wire};

/// Bytes that are not a protobuf message, or a string that is not UTF-8.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Malformed;

impl From<protobuf::Malformed> for Malformed {
    fn from(_: protobuf::Malformed) -> Self {
        Self
    }
}

/// A number, enum or boolean that is not repeated.
pub(super) fn get_varint(message: &[u8], number: u32) -> Result<Option<u64>, Malformed> {
    Ok(protobuf::last(message, number, Wire::Varint)?.and_then(Value::varint))
}

/// A message or string that is not repeated.
pub(super) fn get_bytes(message: &[u8], number: u32) -> Result<Option<&[u8]>, Malformed> {
    Ok(protobuf::last(message, number, Wire::Bytes)?.and_then(Value::bytes))
}

/// A string that is not repeated. An absent one is empty.
pub(super) fn get_text(message: &[u8], number: u32) -> Result<&str, Malformed> {
    text(get_bytes(message, number)?.unwrap_or_default())
}

/// A `google.protobuf.Duration`, unless it is missing or invalid.
pub(super) fn get_duration(message: &[u8], number: u32) -> Option<Duration> {
    let duration = get_bytes(message, number).ok()??;
    let seconds = get_varint(duration, duration::SECONDS).ok()?.unwrap_or(0);
    let nanos = get_varint(duration, duration::NANOS).ok()?.unwrap_or(0);
    Duration::from_secs(seconds).checked_add(Duration::from_nanos(nanos))
}

pub(super) fn text(bytes: &[u8]) -> Result<&str, Malformed> {
    std::str::from_utf8(bytes).map_err(|_| Malformed)
}

/// All messages at the end of a path of field numbers. Each field may be repeated.
pub(super) fn at<'a>(message: &'a [u8], path: &[u32]) -> Result<Vec<&'a [u8]>, Malformed> {
    let mut found = vec![message];
    for step in path {
        let outer = std::mem::take(&mut found).into_iter();
        for field in outer.flat_map(protobuf::fields) {
            if let (number, Value::Bytes(inner)) = field?
                && number == *step
            {
                found.push(inner);
            }
        }
    }
    Ok(found)
}

/// A message without some fields, and the values of these fields. `None` if the message is malformed.
pub(super) fn take<'a>(message: &'a [u8], numbers: &[u32]) -> Option<(Vec<u8>, Vec<&'a [u8]>)> {
    let (mut rest, mut taken) = (Vec::new(), Vec::new());
    for field in protobuf::fields(message).encoded() {
        match field.ok()? {
            (number, Value::Bytes(value), _) if numbers.contains(&number) => taken.push(value),
            (_, _, encoded) => rest.extend_from_slice(encoded),
        }
    }
    Some((rest, taken))
}

/// Appends a field with a message or a string.
pub(super) fn put_bytes(number: u32, value: &[u8], out: &mut Vec<u8>) {
    protobuf::put_field(number, Value::Bytes(value), out);
}

/// Appends a field with a number.
pub(super) fn put_varint(number: u32, value: u64, out: &mut Vec<u8>) {
    protobuf::put_field(number, Value::Varint(value), out);
}
