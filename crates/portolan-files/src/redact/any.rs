//! The messages inside an `Any`.

use prost_reflect::MessageDescriptor;

use crate::schema::Schema;

/// The maximum number of messages in an `Any` around each other.
pub(super) const MAX_DEPTH: usize = 32;

pub(super) fn message_type(type_url: &str) -> Option<MessageDescriptor> {
    Schema::default().find(type_url.rsplit('/').next().unwrap_or(type_url))
}
