//! Reads single fields of an encoded message.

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

pub(super) fn text(bytes: &[u8]) -> Result<&str, Malformed> {
    std::str::from_utf8(bytes).map_err(|_| Malformed)
}
