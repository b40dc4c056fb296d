//! The fields of an encoded message, with their names and types.

use portolan_core::internal::protobuf;

use super::schema::message_type;

/// One occurrence of a field that has a message, a text or bytes.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct NamedField<'a> {
    /// `None` for a field that `portolan-types` does not have.
    pub name: Option<&'static str>,
    /// The full name of its message, if it has one.
    pub message: Option<&'static str>,
    /// The encoded message, or the bytes.
    pub content: &'a [u8],
}

/// Leaves out numbers and flags. `None` if the schema lacks the type, or if the bytes are not a message.
#[must_use]
pub fn named_fields<'a>(type_url: &str, body: &'a [u8]) -> Option<Vec<NamedField<'a>>> {
    let message = message_type(type_url)?;
    let mut all = Vec::new();
    for occurrence in protobuf::fields(body) {
        let (number, value) = occurrence.ok()?;
        let Some(content) = value.bytes() else {
            continue;
        };
        let field = message.field(number);
        let inner = field.and_then(|field| field.message());
        all.push(NamedField {
            name: field.map(|field| field.name.as_str()),
            message: inner.map(|inner| inner.name.as_str()),
            content,
        });
    }
    Some(all)
}
