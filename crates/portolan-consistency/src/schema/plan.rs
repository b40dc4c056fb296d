//! The data types of the validation rules in `generated`.

use std::sync::OnceLock;

pub(super) use portolan_core::internal::protobuf::Wire;
use regex::Regex;

use super::structure::Slot;

/// The rules of a message. It has only the fields that have a rule, that contain a message with rules, or that are
/// members of a oneof.
#[derive(Debug)]
pub(super) struct Message {
    /// The full name, with its package.
    pub(super) name: &'static str,
    /// Sorted by number. At most as many as [`Members`] has bits.
    pub(super) fields: &'static [Field],
    pub(super) oneofs: &'static [Oneof],
    /// The fields whose absence can violate a rule.
    pub(super) asked: Members,
    /// The fields that Envoy 1.40 lacks.
    pub(super) unreleased: Members,
    /// Whether the message is a map entry. Its key and value are always present, at least with their defaults.
    pub(super) entry: bool,
    pub(super) forbidden: &'static [Forbidden],
    pub(super) structure: Slot,
}

/// A field with the annotation `disallowed_by_default`, or a value of a field with `disallowed_by_default_enum`.
#[derive(Debug)]
pub(super) struct Forbidden {
    pub(super) number: u32,
    pub(super) name: &'static str,
    /// The number and the name of the enum's value. `None`: the field must not be set.
    pub(super) value: Option<(i32, &'static str)>,
}

/// A set of fields of a message. Each bit is an index into [`Message::fields`].
pub(super) type Members = u64;

#[derive(Debug)]
pub(super) struct Oneof {
    pub(super) name: &'static str,
    pub(super) required: bool,
    pub(super) members: Members,
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) number: u32,
    pub(super) name: &'static str,
    pub(super) times: Times,
    pub(super) holds: Holds,
    /// The wire type of a value, or of one element of a repeated field.
    pub(super) wire: Wire,
}

/// How often a field occurs.
#[derive(Clone, Copy, Debug)]
pub(super) enum Times {
    /// The field can be absent.
    Optional,
    /// The field must be set.
    Required,
    /// An absent field has its default value, which must follow the rules too.
    Always,
    /// A repeated field, or a map with its entries.
    Many(&'static Items),
}

/// The type and the rules of a field's value, or of each element.
#[derive(Clone, Copy, Debug)]
pub(super) enum Holds {
    /// A value without rules.
    Opaque(Wire),
    Text(&'static Text),
    Octets(&'static Octets),
    Integer(Integer, &'static Range<i128>),
    Real(Real, &'static Range<f64>),
    /// A `bool` that must have this value.
    Truth(bool),
    Enum(&'static Enum),
    /// A wrapper, such as `google.protobuf.UInt32Value`, with the rules of its value.
    Wrapped(&'static Self),
    Duration(&'static Range<i128>),
    Message(&'static Message),
    Any,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Integer {
    I32,
    I64,
    U32,
    U64,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Real {
    F32,
    F64,
}

/// The allowed range of a number, or of a duration in nanoseconds.
///
/// If the upper bound is not above the lower one, the values between them are forbidden instead.
#[derive(Debug)]
pub(super) struct Range<N: 'static> {
    pub(super) lower: Bound<N>,
    pub(super) upper: Bound<N>,
    /// Whether 0 is allowed regardless of the bounds.
    pub(super) or_zero: bool,
}

#[derive(Debug)]
pub(super) enum Bound<N> {
    None,
    Open(N),
    Closed(N),
}

/// The rules of a string. Lengths are in characters, except for `max_bytes`.
#[derive(Debug)]
pub(super) struct Text {
    pub(super) min_len: usize,
    pub(super) max_len: usize,
    pub(super) max_bytes: usize,
    pub(super) prefix: &'static str,
    pub(super) suffix: &'static str,
    /// The allowed values. Empty: all values are allowed.
    pub(super) one_of: &'static [&'static str],
    pub(super) form: Form,
    /// Whether the empty string is allowed regardless of the other rules.
    pub(super) or_empty: bool,
}

impl Text {
    /// No rules.
    pub(super) const FREE: Self = Self {
        min_len: 0,
        max_len: usize::MAX,
        max_bytes: usize::MAX,
        prefix: "",
        suffix: "",
        one_of: &[],
        form: Form::Free,
        or_empty: false,
    };
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Form {
    Free,
    Pattern(&'static Pattern),
    /// The name of an HTTP header or pseudo-header.
    HeaderName,
    /// The value of an HTTP header.
    HeaderValue,
    /// A header name or value that is not checked strictly: one line without NUL.
    Line,
}

/// A regular expression that is compiled on first use.
#[derive(Debug)]
pub(super) struct Pattern {
    pub(super) source: &'static str,
    compiled: OnceLock<Regex>,
}

impl Pattern {
    pub(super) const fn new(source: &'static str) -> Self {
        Self {
            source,
            compiled: OnceLock::new(),
        }
    }

    pub(super) fn is_match(&self, text: &str) -> bool {
        let compile = || Regex::new(self.source).expect("a test compiles all that are generated");
        self.compiled.get_or_init(compile).is_match(text)
    }
}

/// The rules of a `bytes` field.
#[derive(Debug)]
pub(super) struct Octets {
    pub(super) min_len: usize,
    pub(super) max_len: usize,
}

/// The rules of an enum.
#[derive(Debug)]
pub(super) struct Enum {
    /// The defined values in ascending order, if only these are allowed.
    pub(super) defined: Option<&'static [i32]>,
    pub(super) not_in: &'static [i32],
}

/// The rules for the number of elements.
#[derive(Debug)]
pub(super) struct Items {
    pub(super) min: usize,
    pub(super) max: usize,
    pub(super) unique: bool,
}

impl Items {
    /// No rules.
    pub(super) const FREE: Self = Self {
        min: 0,
        max: usize::MAX,
        unique: false,
    };

    /// Whether this number of elements is allowed whatever their values are.
    #[inline]
    pub(super) fn allow(&self, count: usize) -> bool {
        self.min <= count && count <= self.max && !(self.unique && count > 1)
    }
}

impl Holds {
    /// The wire type of a value, or of one element of a repeated field.
    pub(super) const fn wire(&self) -> Wire {
        match self {
            Self::Opaque(wire) => *wire,
            Self::Integer(..) | Self::Truth(_) | Self::Enum(_) => Wire::Varint,
            Self::Real(Real::F32, _) => Wire::Fixed32,
            Self::Real(Real::F64, _) => Wire::Fixed64,
            Self::Text(_)
            | Self::Octets(_)
            | Self::Wrapped(_)
            | Self::Duration(_)
            | Self::Message(_)
            | Self::Any => Wire::Bytes,
        }
    }

    /// Whether the value is a message that the walk reads.
    pub(super) fn is_message(&self) -> bool {
        matches!(
            self,
            Self::Wrapped(_) | Self::Duration(_) | Self::Message(_) | Self::Any
        )
    }
}

impl Field {
    pub(super) fn is_repeated(&self) -> bool {
        matches!(self.times, Times::Many(_))
    }

    /// The entry message, if the field is a map.
    pub(super) fn entry(&self) -> Option<&'static Message> {
        match self.holds {
            Holds::Message(entry) if entry.entry => Some(entry),
            _ => None,
        }
    }
}

pub(super) const fn field(number: u32, name: &'static str, times: Times, holds: Holds) -> Field {
    Field {
        number,
        name,
        times,
        holds,
        wire: holds.wire(),
    }
}

impl Message {
    /// No rules.
    #[expect(
        clippy::declare_interior_mutable_const,
        reason = "a start for statics, each of which has a slot of its own"
    )]
    pub(super) const FREE: Self = Self {
        name: "",
        fields: &[],
        oneofs: &[],
        asked: 0,
        unreleased: 0,
        entry: false,
        forbidden: &[],
        structure: Slot::new(),
    };

    /// The index of a field in [`fields`](Self::fields). Fast if it is `near` or the next one, since encoders write
    /// fields in order.
    #[inline]
    pub(super) fn find(&self, number: u32, near: usize) -> Option<usize> {
        for at in [near, near + 1] {
            if self.fields.get(at).is_some_and(|f| f.number == number) {
                return Some(at);
            }
        }
        self.fields.binary_search_by_key(&number, |f| f.number).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::super::generated::MESSAGES;
    use super::*;

    /// All messages, including map entries.
    fn messages() -> impl Iterator<Item = &'static Message> {
        let entries = MESSAGES.iter().flat_map(|message| {
            let mut held = message.fields.iter().map(|field| &field.holds);
            std::iter::from_fn(move || held.next()).filter_map(|holds| match holds {
                Holds::Message(entry) if entry.entry => Some(*entry),
                _ => None,
            })
        });
        MESSAGES.iter().copied().chain(entries)
    }

    #[test]
    fn messages_and_fields_are_sorted() {
        assert!(MESSAGES.is_sorted_by_key(|message| message.name));
        for message in messages() {
            let name = message.name;
            assert!(message.fields.is_sorted_by_key(|f| f.number), "{name}");
            assert!(message.fields.len() <= Members::BITS as usize, "{name}");
        }
    }

    #[test]
    fn generated_patterns_compile() {
        let mut patterns = 0;
        for field in messages().flat_map(|message| message.fields) {
            if let Holds::Text(Text {
                form: Form::Pattern(pattern),
                ..
            }) = field.holds
            {
                pattern.is_match("");
                patterns += 1;
            }
        }
        assert!(patterns >= 10, "{patterns}");
    }

    #[test]
    fn enum_values_are_sorted() {
        for field in messages().flat_map(|message| message.fields) {
            if let Holds::Enum(rules) = field.holds {
                assert!(rules.defined.is_none_or(<[_]>::is_sorted), "{}", field.name);
            }
        }
    }
}
