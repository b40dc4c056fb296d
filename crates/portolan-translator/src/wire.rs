//! Reads the fields of an encoded protobuf message without its schema.

/// A field of a message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Field<'a> {
    pub(crate) number: u64,
    pub(crate) value: Value<'a>,
    /// The field with its key.
    pub(crate) encoded: &'a [u8],
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Value<'a> {
    Number,
    Bytes(&'a [u8]),
    GroupStart,
    GroupEnd,
}

/// The fields of a message, up to the first invalid one.
pub(crate) fn fields(mut rest: &[u8]) -> impl Iterator<Item = Field<'_>> {
    std::iter::from_fn(move || {
        let field = first_field(rest)?;
        rest = &rest[field.encoded.len()..];
        Some(field)
    })
}

/// The nested messages in the fields with this number.
pub(crate) fn messages(message: &[u8], number: u64) -> impl Iterator<Item = &[u8]> {
    fields(message).filter_map(move |field| match field.value {
        Value::Bytes(nested) if field.number == number => Some(nested),
        _ => None,
    })
}

fn first_field(bytes: &[u8]) -> Option<Field<'_>> {
    let (key, rest) = varint(bytes)?;
    // Field numbers have at most 29 bits.
    let number = Some(key >> 3).filter(|number| (1..1 << 29).contains(number))?;
    let (value, rest) = match key & 7 {
        0 => (Value::Number, varint(rest)?.1),
        1 => (Value::Number, rest.get(8..)?),
        2 => {
            let (len, rest) = varint(rest)?;
            let (value, rest) = rest.split_at_checked(usize::try_from(len).ok()?)?;
            (Value::Bytes(value), rest)
        }
        3 => (Value::GroupStart, rest),
        4 => (Value::GroupEnd, rest),
        5 => (Value::Number, rest.get(4..)?),
        _ => return None,
    };
    let encoded = &bytes[..bytes.len() - rest.len()];
    Some(Field {
        number,
        value,
        encoded,
    })
}

fn varint(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let mut value = 0;
    for (at, byte) in bytes.iter().take(10).enumerate() {
        value |= u64::from(byte & 0x7f) << (7 * at);
        if byte & 0x80 == 0 {
            return Some((value, &bytes[at + 1..]));
        }
    }
    None
}
