//! The faults of a `TypedStruct`, and their paths.

use portolan_core::internal::text::cut_chars;

/// A part of a `TypedStruct` that does not fit its type. It has no value of the JSON, which can be a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StructProblem {
    /// The path to the field, as in a reference.
    pub path: String,
    /// The cause.
    pub fault: StructFault,
}

/// The cause of a [`StructProblem`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_enums, reason = "only our crates use it")]
pub enum StructFault {
    /// The schema has no such field. A newer Envoy can have it.
    UnknownField,
    /// The same in a message that decides about access, if the name is one letter away from a field. Envoy ignores the field.
    MisspeltAccessField,
    /// The enum has no such name. A newer Envoy can have it.
    UnknownValue,
    /// The same in a message that decides about access. Envoy uses the enum's default instead, such as `ALLOW`.
    UnknownAccessValue,
    /// The schema has no message with this `@type`. Envoy rejects the resource, unless its build has the message.
    UnknownType,
    /// A field outside of a oneof is set under both of its names. Envoy takes either value, by chance.
    BothNames,
    /// Envoy rejects the value, which does not meet this requirement.
    Invalid(&'static str),
}

impl StructFault {
    /// Whether the checks deny it. The other faults are warnings.
    #[must_use]
    pub fn is_error(self) -> bool {
        matches!(
            self,
            Self::Invalid(_) | Self::MisspeltAccessField | Self::UnknownAccessValue
        )
    }
}

pub(super) fn child(path: &str, name: &str) -> String {
    if path.is_empty() {
        name.to_owned()
    } else {
        format!("{path}.{name}")
    }
}

pub(super) fn entry_path(map: &str, key: &str) -> String {
    format!("{map}[{:?}]", cut_chars(key, 100))
}
