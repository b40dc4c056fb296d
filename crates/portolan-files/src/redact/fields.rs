//! Recognizes secrets by the field that they are in.

use portolan_resources::reflect::is_sensitive_field;
use prost_reflect::{FieldDescriptor, MessageDescriptor};

/// Fields of a `DataSource` that only locate a secret.
const LOCATIONS: [&str; 3] = ["filename", "environment_variable", "watched_directory"];

/// The id of the client that owns an API key. Envoy forwards it to backends in a header.
const API_CLIENT: &str = "envoy.extensions.filters.http.api_key_auth.v3.Credential.client";

/// Whether the values of a field are secrets, at any depth.
pub(crate) fn is_sensitive(field: &FieldDescriptor) -> bool {
    is_sensitive_field(field.full_name())
}

/// Whether a message has a sensitive field of its own.
pub(crate) fn has_sensitive_field(message: &MessageDescriptor) -> bool {
    message.fields().any(|field| is_sensitive(&field))
}

/// The class of a value according to the schema.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sensitivity {
    /// It is shown, unless its content is a key.
    Public,
    /// It is in a sensitive field.
    Secret,
    /// It only identifies a secret, by its path, its variable or its owner. Envoy hides it in its own dump, so the printer does too.
    Identifier,
}

impl Sensitivity {
    /// The sensitivity of a field in a message that has this one.
    pub(super) fn of(self, field: &FieldDescriptor) -> Self {
        match self {
            Self::Public if is_sensitive(field) => Self::Secret,
            Self::Secret if LOCATIONS.contains(&field.name()) => Self::Identifier,
            Self::Secret if field.full_name() == API_CLIENT => Self::Identifier,
            inherited => inherited,
        }
    }
}
