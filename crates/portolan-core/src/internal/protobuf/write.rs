//! Writes the fields of a protobuf message, for the crates that have no generated messages.

use bytes::BufMut;

use super::Value;

/// Appends a field. A [group](Value::Group) has no content, and is left out.
pub fn put_field(number: u32, value: Value<'_>, out: &mut Vec<u8>) {
    let Some(wire) = value.wire() else {
        return;
    };
    put_varint(u64::from(number) << 3 | wire as u64, out);
    match value {
        Value::Varint(number) => put_varint(number, out),
        Value::Fixed64(number) => out.put_u64_le(number),
        Value::Bytes(bytes) => {
            put_varint(bytes.len() as u64, out);
            out.extend_from_slice(bytes);
        }
        Value::Fixed32(number) => out.put_u32_le(number),
        Value::Group => {}
    }
}

#[inline]
pub(crate) fn put_varint(mut number: u64, out: &mut impl BufMut) {
    while number >= 0x80 {
        out.put_u8(number as u8 | 0x80);
        number >>= 7;
    }
    out.put_u8(number as u8);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::internal::protobuf::fields;

    #[test]
    fn the_reader_returns_each_written_field() {
        let written = [
            (1, Value::Varint(127)),
            (15, Value::Varint(u64::MAX)),
            (16, Value::Fixed64(1 << 40)),
            (2_048, Value::Bytes(&[7; 128])),
            ((1 << 29) - 1, Value::Fixed32(9)),
        ];
        let mut message = Vec::new();
        for (number, value) in written {
            put_field(number, value, &mut message);
        }
        let read: Result<Vec<_>, _> = fields(&message).collect();
        assert_eq!(read.unwrap(), written);
    }
}
