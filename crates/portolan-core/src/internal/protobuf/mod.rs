//! Reads the fields of an encoded protobuf message, without its schema and without copies.
//!
//! The reader follows the encoding rules of protobuf, and its tests compare it with prost. It does not look into the content of a
//! length-delimited field. Like Envoy's decoder, callers ignore a field whose wire type differs from that in the schema.

mod write;

use std::iter::from_fn;

pub use self::write::put_field;
pub(crate) use self::write::put_varint;

/// Field numbers have 29 bits.
const MAX_NUMBER: u64 = (1 << 29) - 1;

/// The limit of protobuf's decoders for groups in groups.
const MAX_GROUP_DEPTH: usize = 100;

/// The wire types in the lowest three bits of a key.
const VARINT: u8 = 0;
const FIXED64: u8 = 1;
const BYTES: u8 = 2;
const START_GROUP: u8 = 3;
const END_GROUP: u8 = 4;
const FIXED32: u8 = 5;

/// The wire types that the fields of xDS messages have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_enums, reason = "the encoding defines them")]
pub enum Wire {
    Varint = VARINT as isize,
    Fixed64 = FIXED64 as isize,
    Bytes = BYTES as isize,
    Fixed32 = FIXED32 as isize,
}

/// The value of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(clippy::exhaustive_enums, reason = "the encoding defines them")]
pub enum Value<'a> {
    Varint(u64),
    Fixed64(u64),
    /// A string, a message, or a packed list.
    Bytes(&'a [u8]),
    Fixed32(u32),
    /// A whole group. No xDS message declares one, but a group is valid as an unknown field.
    Group,
}

impl<'a> Value<'a> {
    /// The value of an absent field.
    #[inline]
    #[must_use]
    pub fn absent(wire: Wire) -> Self {
        match wire {
            Wire::Varint => Self::Varint(0),
            Wire::Fixed64 => Self::Fixed64(0),
            Wire::Bytes => Self::Bytes(b""),
            Wire::Fixed32 => Self::Fixed32(0),
        }
    }

    /// The wire type, or `None` for a group.
    #[inline]
    #[must_use]
    pub fn wire(self) -> Option<Wire> {
        match self {
            Self::Varint(_) => Some(Wire::Varint),
            Self::Fixed64(_) => Some(Wire::Fixed64),
            Self::Bytes(_) => Some(Wire::Bytes),
            Self::Fixed32(_) => Some(Wire::Fixed32),
            Self::Group => None,
        }
    }

    #[inline]
    #[must_use]
    pub fn varint(self) -> Option<u64> {
        match self {
            Self::Varint(number) => Some(number),
            _ => None,
        }
    }

    #[inline]
    #[must_use]
    pub fn bytes(self) -> Option<&'a [u8]> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }
}

/// The bytes are not a protobuf message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{fault} at byte {at}")]
pub struct Malformed {
    fault: Fault,
    at: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Fault {
    #[error("a number that is cut off")]
    ShortVarint,
    #[error("a number of more than 64 bits")]
    LongVarint,
    #[error("a field that is longer than the message")]
    ShortField,
    #[error("a field with an invalid number")]
    Number,
    #[error("a field of unknown wire type")]
    WireType,
    #[error("a group without an end")]
    OpenGroup,
    #[error("the end of a group that is not open")]
    GroupEnd,
    #[error("more than {MAX_GROUP_DEPTH} nested groups")]
    GroupDepth,
}

/// Iterates over the fields of a message with their numbers. Ends after the first error.
#[inline]
#[must_use]
pub fn fields(message: &[u8]) -> Fields<'_> {
    Fields {
        rest: message,
        len: message.len(),
    }
}

/// The last value of a field. Decoders use only this one, unless the field is repeated or a message.
#[inline]
pub fn last(message: &[u8], number: u32, wire: Wire) -> Result<Option<Value<'_>>, Malformed> {
    let mut found = None;
    for field in fields(message) {
        let (at, value) = field?;
        if at == number && value.wire() == Some(wire) {
            found = Some(value);
        }
    }
    Ok(found)
}

/// The elements of a repeated field of messages or strings, up to the first error.
pub fn repeated(message: &[u8], number: u32) -> impl Iterator<Item = &[u8]> {
    let fields = fields(message).map_while(Result::ok);
    fields.filter_map(move |(at, value)| value.bytes().filter(|_| at == number))
}

/// Encodes a message with these length-delimited fields, whose numbers are below 16.
#[must_use]
pub fn with_bytes_fields(fields: &[(u8, &[u8])]) -> bytes::Bytes {
    let mut message = bytes::BytesMut::new();
    for (number, content) in fields {
        crate::wire::put_field(*number, content, &mut message);
    }
    message.freeze()
}

/// Iterates over the content of a packed field. Ends after the first error.
pub fn packed(content: &[u8], wire: Wire) -> impl Iterator<Item = Result<Value<'_>, Malformed>> {
    let mut reader = fields(content);
    from_fn(move || {
        if reader.rest.is_empty() {
            return None;
        }
        let value = reader.value(wire as u8, reader.offset());
        Some(value.inspect_err(|_| reader.rest = &[]))
    })
}

/// The iterator of [`fields`].
#[derive(Clone, Debug)]
pub struct Fields<'a> {
    rest: &'a [u8],
    /// The length of the whole message.
    len: usize,
}

impl<'a> Fields<'a> {
    /// The offset of the next field.
    #[inline]
    #[must_use]
    pub fn offset(&self) -> usize {
        self.len - self.rest.len()
    }

    /// Adds the bytes of each field with its key, for callers that copy fields.
    pub fn encoded(
        mut self,
    ) -> impl Iterator<Item = Result<(u32, Value<'a>, &'a [u8]), Malformed>> {
        from_fn(move || {
            let start = self.rest;
            let field = self.next()?;
            let encoded = &start[..start.len() - self.rest.len()];
            Some(field.map(|(number, value)| (number, value, encoded)))
        })
    }

    // The methods for usual fields are inlined, so that the reader stays in the registers of the caller's loop.
    #[inline(always)]
    fn field(&mut self) -> Result<(u32, Value<'a>), Malformed> {
        let start = self.offset();
        let value = match self.key()? {
            // Most fields have this type, and a comparison is faster than a table of jumps.
            (number, BYTES) => (number, self.value(BYTES, start)?),
            (number, START_GROUP) => {
                self.rest = after_group(self.rest, self.len, number, start)?;
                (number, Value::Group)
            }
            (number, wire) => (number, self.value(wire, start)?),
        };
        Ok(value)
    }

    /// Returns the number and the wire type.
    #[inline(always)]
    fn key(&mut self) -> Result<(u32, u8), Malformed> {
        let start = self.offset();
        let key = self.varint()?;
        match key >> 3 {
            number @ 1..=MAX_NUMBER => Ok((number as u32, key as u8 & 7)),
            _ => Err(Fault::Number.at(start)),
        }
    }

    /// Reads a value that is not a group. `start` is the offset of its key.
    #[inline(always)]
    fn value(&mut self, wire: u8, start: usize) -> Result<Value<'a>, Malformed> {
        match wire {
            VARINT => self.varint().map(Value::Varint),
            FIXED64 => self.array().map(u64::from_le_bytes).map(Value::Fixed64),
            BYTES => self.delimited().map(Value::Bytes),
            FIXED32 => self.array().map(u32::from_le_bytes).map(Value::Fixed32),
            END_GROUP => Err(Fault::GroupEnd.at(start)),
            _ => Err(Fault::WireType.at(start)),
        }
    }

    #[inline(always)]
    fn varint(&mut self) -> Result<u64, Malformed> {
        let (number, rest) = match self.rest {
            [byte @ ..0x80, rest @ ..] => (u64::from(*byte), rest),
            long => long_varint(long).map_err(|fault| fault.at(self.offset()))?,
        };
        self.rest = rest;
        Ok(number)
    }

    #[inline(always)]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let Some((array, rest)) = self.rest.split_first_chunk() else {
            return Err(Fault::ShortField.at(self.offset()));
        };
        self.rest = rest;
        Ok(*array)
    }

    #[inline(always)]
    fn delimited(&mut self) -> Result<&'a [u8], Malformed> {
        let len = usize::try_from(self.varint()?).unwrap_or(usize::MAX);
        let Some((content, rest)) = self.rest.split_at_checked(len) else {
            return Err(Fault::ShortField.at(self.offset()));
        };
        self.rest = rest;
        Ok(content)
    }

    /// Skips the rest of a group, whose key is at `start`.
    fn skip_group(&mut self, number: u32, start: usize, depth: usize) -> Result<(), Malformed> {
        if depth > MAX_GROUP_DEPTH {
            return Err(Fault::GroupDepth.at(start));
        }
        while !self.rest.is_empty() {
            let at = self.offset();
            match self.key()? {
                (end, END_GROUP) if end == number => return Ok(()),
                (inner, START_GROUP) => self.skip_group(inner, at, depth + 1)?,
                (_, wire) => _ = self.value(wire, at)?,
            }
        }
        Err(Fault::OpenGroup.at(start))
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = Result<(u32, Value<'a>), Malformed>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let field = self.field();
        if field.is_err() {
            self.rest = &[];
        }
        Some(field)
    }
}

impl Fault {
    #[inline]
    fn at(self, at: usize) -> Malformed {
        Malformed { fault: self, at }
    }
}

/// Returns the bytes behind a group. It takes the parts of a reader, so that the reader needs no address.
#[cold]
#[inline(never)]
fn after_group(rest: &[u8], len: usize, number: u32, start: usize) -> Result<&[u8], Malformed> {
    let mut reader = Fields { rest, len };
    reader.skip_group(number, start, 1).map(|()| reader.rest)
}

/// Returns the number and the bytes behind it.
#[inline(never)]
fn long_varint(mut bytes: &[u8]) -> Result<(u64, &[u8]), Fault> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first().ok_or(Fault::ShortVarint)?;
        bytes = rest;
        number |= u64::from(byte & 0x7f) << shift;
        // The tenth byte has room for one bit.
        if *byte < 0x80 && (shift < 63 || *byte < 2) {
            return Ok((number, bytes));
        }
    }
    Err(Fault::LongVarint)
}

#[cfg(test)]
mod tests;
