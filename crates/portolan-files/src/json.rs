//! Single messages in the protobuf JSON format.

use std::fmt::Display;

use portolan_core::internal::text::cut_middle;
use prost::{Message, Name};
use prost_reflect::{DeserializeOptions, DynamicMessage};

use crate::WriteError;
use crate::readable::Readable;
use crate::schema::Schema;

/// A value can have two bytes in the text, and a hundred times as many in memory.
const MAX_VALUES: usize = 100_000;

/// The maximum length of an error in bytes. The parser quotes invalid values in full, and ends with the position.
const MAX_ERROR: usize = 240;

/// Writes a message as compact JSON, with the field names of Envoy's documentation. Private keys are written too.
///
/// # Errors
/// The message, or one in an `Any`, is not part of the xDS APIs.
pub fn to_json<M: Message + Name>(message: &M) -> Result<String, WriteError> {
    serde_json::to_string(&Readable::new(message)?).map_err(|error| WriteError(error.to_string()))
}

/// Reads a message that another program sent. Ignores unknown fields, since the program can have a newer schema. For files
/// that people write, use a [`Reader`](crate::Reader).
///
/// ```
/// use portolan_files::{from_json, to_json};
/// use portolan_types::envoy::config::core::v3::Node;
///
/// let node: Node = from_json(br#"{"userAgentName": "envoy", "unknown": 1}"#)?;
/// assert_eq!(to_json(&node)?, r#"{"user_agent_name":"envoy"}"#);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
/// The text is not such a message, or has more than 100,000 values. The type is not part of the xDS APIs.
pub fn from_json<M: Message + Name + Default>(json: &[u8]) -> Result<M, InvalidJson> {
    check_values(json, MAX_VALUES)?;
    let descriptor = Schema::default()
        .find_given(&M::full_name())
        .map_err(invalid)?;
    let mut json = serde_json::Deserializer::from_slice(json);
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let message = DynamicMessage::deserialize_with_options(descriptor, &mut json, &options)
        .map_err(invalid)?;
    json.end().map_err(invalid)?;
    message.transcode_to().map_err(invalid)
}

/// Estimates the number of values in a text without parsing it.
///
/// # Errors
/// The text can have more than `max` values.
pub fn check_values(json: &[u8], max: usize) -> Result<(), InvalidJson> {
    // Each value but the first follows one of these bytes. Those in strings count too, which errs on the safe side.
    match memchr::memchr3_iter(b',', b'[', b'{', json).nth(max) {
        Some(at) => Err(invalid(format!("more than {max} values at byte {at}"))),
        None => Ok(()),
    }
}

/// A text is not the expected message, which is the fault of its sender. The error is short, and has the position.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidJson(String);

fn invalid(error: impl Display) -> InvalidJson {
    InvalidJson(cut_middle(&error.to_string(), MAX_ERROR).into_owned())
}
