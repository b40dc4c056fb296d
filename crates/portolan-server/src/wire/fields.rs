//! Iterates over the fields of an encoded message without copying them.
//!
//! Requests are not read with a generated decoder, because of invalid or malicious ones: two bytes in the message can
//! become a list entry of 32 bytes or more in memory, so a request within the size limit could use hundreds of
//! megabytes. This reader counts the names while it reads them. It also skips the node, which has about 60 kB and which
//! Envoy may repeat in each request.

use bytes::Bytes;

/// An iterator over the fields of a message. Ends after the first error.
#[derive(Debug)]
pub(super) struct Fields {
    message: Bytes,
    at: usize,
}

/// The value of a field.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Value {
    Varint(u64),
    Bytes(Bytes),
    /// A wire type that no field of a request has.
    Other,
}

/// The bytes are not a protobuf message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what} at byte {at}")]
pub(super) struct NotProtobuf {
    what: &'static str,
    at: usize,
}

impl Fields {
    pub(super) fn of(message: Bytes) -> Self {
        Self { message, at: 0 }
    }

    /// The offset of the next field.
    pub(super) fn position(&self) -> usize {
        self.at
    }

    fn field(&mut self) -> Result<(u64, Value), NotProtobuf> {
        let start = self.at;
        let key = self.varint()?;
        let value = match key & 7 {
            0 => Value::Varint(self.varint()?),
            1 => self.take(8).map(|_| Value::Other)?,
            2 => {
                let len = self.varint()?;
                self.take(len).map(Value::Bytes)?
            }
            5 => self.take(4).map(|_| Value::Other)?,
            _ => {
                return Err(NotProtobuf {
                    what: "a field of unknown wire type",
                    at: start,
                });
            }
        };
        match key >> 3 {
            0 => Err(NotProtobuf {
                what: "a field without a number",
                at: start,
            }),
            number => Ok((number, value)),
        }
    }

    fn varint(&mut self) -> Result<u64, NotProtobuf> {
        let start = self.at;
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = *self.message.get(self.at).ok_or(NotProtobuf {
                what: "a number that is cut off",
                at: start,
            })?;
            self.at += 1;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(NotProtobuf {
            what: "a number of more than 64 bits",
            at: start,
        })
    }

    fn take(&mut self, len: u64) -> Result<Bytes, NotProtobuf> {
        let rest = self.message.len() - self.at;
        match usize::try_from(len) {
            Ok(len) if len <= rest => {
                let start = self.at;
                self.at += len;
                Ok(self.message.slice(start..self.at))
            }
            _ => Err(NotProtobuf {
                what: "a field that is longer than the message",
                at: self.at,
            }),
        }
    }
}

impl Iterator for Fields {
    type Item = Result<(u64, Value), NotProtobuf>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.at == self.message.len() {
            return None;
        }
        let field = self.field();
        if field.is_err() {
            self.at = self.message.len();
        }
        Some(field)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(message: &'static [u8]) -> Result<Vec<(u64, Value)>, String> {
        Fields::of(Bytes::from_static(message))
            .map(|field| field.map_err(|e| e.to_string()))
            .collect()
    }

    #[test]
    fn all_wire_types_are_read_or_skipped() {
        let fields =
            read(b"\x08\x96\x01\x12\x02ab\x1d\x00\x00\x00\x00\x21\x00\x00\x00\x00\x00\x00\x00\x00");
        let expected = vec![
            (1, Value::Varint(150)),
            (2, Value::Bytes(Bytes::from_static(b"ab"))),
            (3, Value::Other),
            (4, Value::Other),
        ];
        assert_eq!(fields, Ok(expected));
    }

    #[test]
    fn an_error_contains_the_position_of_an_invalid_field() {
        let wrong = |message| read(message).expect_err("not a message");
        assert_eq!(wrong(b"\x08"), "a number that is cut off at byte 1");
        assert_eq!(
            wrong(b"\x12\x05ab"),
            "a field that is longer than the message at byte 2"
        );
        assert_eq!(
            wrong(b"\x08\x01\x0b"),
            "a field of unknown wire type at byte 2"
        );
        assert_eq!(wrong(b"\x02\x00"), "a field without a number at byte 0");
        let long = b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01";
        assert_eq!(wrong(long), "a number of more than 64 bits at byte 1");
    }

    #[test]
    fn reading_ends_after_an_error() {
        let fields = Fields::of(Bytes::from_static(b"\x0b\x08\x01"));
        assert_eq!(fields.count(), 1);
    }
}
