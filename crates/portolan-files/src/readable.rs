use prost::{Message, Name};
use prost_reflect::{DynamicMessage, SerializeOptions};
use serde::{Serialize, Serializer};

use crate::schema::Schema;

/// A message has no text form, because its type or that of a message in it is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot write the message: {0}")]
pub struct WriteError(pub(crate) String);

/// Serializes a message in the protobuf JSON format with the field names of the schema.
#[derive(Clone, Debug)]
pub(crate) struct Readable(DynamicMessage);

impl Readable {
    pub(crate) fn new<M: Message + Name>(message: &M) -> Result<Self, WriteError> {
        let name = M::full_name();
        let descriptor = Schema::default().find(&name);
        let descriptor = descriptor.ok_or_else(|| WriteError(format!("unknown type {name}")))?;
        let message = DynamicMessage::decode(descriptor, &*message.encode_to_vec());
        message
            .map(Self)
            .map_err(|error| WriteError(error.to_string()))
    }
}

impl Serialize for Readable {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let options = SerializeOptions::new().use_proto_field_name(true);
        self.0.serialize_with_options(serializer, &options)
    }
}
