//! Applies a patch with known keys without the schema, and without decoding the patched message.
//!
//! Protobuf merges messages and replaces scalars, as a patch does. A [`Compiled`] patch therefore only encodes the values, and
//! prost merges these bytes into the message in place. For example, `{"route": {"timeout": "2s"}}` compiles to "field 2 is a
//! message, whose field 8 is a duration", which also serves the next patch with `"5s"`.
//!
//! This is a second implementation of some of the patch rules, and it reports no errors. It returns `None` for each case below,
//! and [`Encoder::patch`](crate::encode::Encoder::patch) handles the patch instead.
//!
//! | case | reason |
//! |---|---|
//! | `null` | protobuf cannot express the removal of a field |
//! | a list, a map, an `Any`, JSON, a timestamp or a field mask | protobuf merges most of these by other rules |
//! | the message has another member of a oneof | prost would drop its content without an error |
//! | other keys, an invalid value, or a config dump's placeholder | the patch may be an error |

use portolan_core::internal::protobuf::{self, Value as WireValue};
use prost::encoding::{WireType, encode_key};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use crate::encode::delimit;
use crate::encode::scalar::{scalar, wire_type};
use crate::encode::well_known::{duration, name_of};
use crate::misplaced::field_named;
use crate::placeholders::is_placeholder;
use crate::tree::Node;

/// The number of the only field in a wrapper such as `UInt32Value`.
const WRAPPED: u32 = 1;

/// `seconds` and `nanos`, both with an explicit zero.
const ZERO_DURATION: [u8; 4] = [1 << 3, 0, 2 << 3, 0];

/// The fields that one object of a patch sets, in the order of its keys. It contains no values.
pub(crate) struct Compiled {
    fields: Vec<Field>,
}

struct Field {
    /// The name as the patch spells it.
    key: String,
    number: u32,
    /// The numbers of the other members of the field's oneof.
    excluded: Vec<u32>,
    content: PatchContent,
}

enum PatchContent {
    Scalar(Kind),
    Wrapper(Kind),
    Duration,
    Message(Compiled),
}

impl Compiled {
    /// The patch must have succeeded for a message of this type, which proves that its keys are valid together.
    pub(crate) fn new(message: &MessageDescriptor, node: &Node<'_>) -> Option<Self> {
        let has_own_json_form = name_of(message).is_some();
        if has_own_json_form {
            return None;
        }
        let mut fields = Vec::new();
        for entry in node.entries() {
            let field = field_named(message, &entry.key)?;
            // Beside a `null`, a patch can name a second member of the same oneof. With two values, these keys would be an error.
            if entry.node.is_null() || field.is_list() || field.is_map() {
                return None;
            }
            fields.push(Field {
                key: entry.key.to_string(),
                number: field.number(),
                excluded: other_members(&field),
                content: PatchContent::new(field.kind(), &entry.node)?,
            });
        }
        Some(Self { fields })
    }

    /// Appends the values of a patch with the same keys. Unlike prost, it also writes zeros, because they replace present values.
    pub(crate) fn encode(&self, node: &Node<'_>, out: &mut Vec<u8>) -> Option<()> {
        let entries = node.entries();
        if !node.is_object() || entries.len() != self.fields.len() {
            return None;
        }
        for (field, entry) in self.fields.iter().zip(entries) {
            if entry.key != field.key || entry.node.is_null() {
                return None;
            }
            field.encode(&entry.node, out)?;
        }
        Some(())
    }

    /// Whether the patch sets a member of a oneof, at any level. Only then can it [conflict](Self::conflicts_with) with a message.
    pub(crate) fn sets_oneof(&self) -> bool {
        self.fields.iter().any(Field::sets_oneof)
    }

    /// Whether the encoded message has another member of a oneof that the patch sets.
    pub(crate) fn conflicts_with(&self, message: &[u8]) -> bool {
        for present in protobuf::fields(message) {
            let Ok((number, value)) = present else {
                return true;
            };
            let conflicts = |field: &Field| field.conflicts_with(number, value);
            if self.fields.iter().any(conflicts) {
                return true;
            }
        }
        false
    }

    /// Appends a message in which each field of the patch is present and not zero. A Rust type that lacks one of these fields
    /// decodes it to a shorter message.
    pub(crate) fn encode_sample(&self, out: &mut Vec<u8>) {
        for field in &self.fields {
            let start = out.len();
            match &field.content {
                PatchContent::Scalar(kind) => {
                    encode_key(field.number, wire_type(kind), out);
                    out.extend_from_slice(match wire_type(kind) {
                        WireType::SixtyFourBit => &[1; 8],
                        WireType::ThirtyTwoBit => &[1; 4],
                        WireType::LengthDelimited => &[1, b'x'],
                        _ => &[1],
                    });
                }
                PatchContent::Wrapper(_) | PatchContent::Duration => {
                    delimit(field.number, start, out)
                }
                PatchContent::Message(inner) => {
                    inner.encode_sample(out);
                    delimit(field.number, start, out);
                }
            }
        }
    }
}

impl Field {
    fn encode(&self, node: &Node<'_>, out: &mut Vec<u8>) -> Option<()> {
        let start = out.len();
        match &self.content {
            PatchContent::Scalar(kind) => return encode_scalar(self.number, kind, node, out),
            PatchContent::Wrapper(kind) => encode_scalar(WRAPPED, kind, node, out)?,
            PatchContent::Duration => {
                // The encoded duration omits a part that is zero, so the merge would keep the present one.
                out.extend(ZERO_DURATION);
                out.extend(duration(node).ok()?);
            }
            PatchContent::Message(inner) => inner.encode(node, out)?,
        }
        delimit(self.number, start, out);
        Some(())
    }

    fn sets_oneof(&self) -> bool {
        let is_member = !self.excluded.is_empty();
        is_member || matches!(&self.content, PatchContent::Message(inner) if inner.sets_oneof())
    }

    /// The arguments describe one field of the message that contains this field.
    fn conflicts_with(&self, number: u32, value: WireValue<'_>) -> bool {
        if number != self.number {
            return self.excluded.contains(&number);
        }
        match (&self.content, value.bytes()) {
            (PatchContent::Message(inner), Some(message)) => inner.conflicts_with(message),
            _ => false,
        }
    }
}

impl PatchContent {
    fn new(kind: Kind, node: &Node<'_>) -> Option<Self> {
        let Kind::Message(message) = &kind else {
            return Some(Self::Scalar(kind));
        };
        match name_of(message) {
            None => Compiled::new(message, node).map(Self::Message),
            Some("Duration") => Some(Self::Duration),
            Some("Any" | "FieldMask" | "ListValue" | "Struct" | "Timestamp" | "Value") => None,
            Some(_) => Some(Self::Wrapper(message.get_field(WRAPPED)?.kind())),
        }
    }
}

fn other_members(field: &FieldDescriptor) -> Vec<u32> {
    let Some(oneof) = field.containing_oneof() else {
        return Vec::new();
    };
    let members = oneof.fields().map(|member| member.number());
    members.filter(|number| *number != field.number()).collect()
}

fn encode_scalar(number: u32, kind: &Kind, node: &Node<'_>, out: &mut Vec<u8>) -> Option<()> {
    if is_placeholder(node) {
        return None;
    }
    encode_key(number, wire_type(kind), out);
    scalar(kind, node, out).ok()
}
