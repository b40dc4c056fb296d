//! Replaces each `ConfigSource` that means "the server of this resource" by the path of a file.
//!
//! Say a listener has `rds: { route_config_name: web, config_source: { ads: {} } }`. The walk enters the `Any` of the connection
//! manager, and finds the `ConfigSource`. [`Discovery`] knows that this field leads to a route configuration, and which field has its
//! name. The source becomes the path of the file of `web`, and each enclosing message gets its new length.
//!
//! The walk copies the encoded form, so that fields and messages that the schema does not have stay as they are.

use std::collections::BTreeSet;

use portolan_core::internal::field_numbers::config_source;
use portolan_core::internal::protobuf::{self, Value};
use portolan_core::{Name, Resource, TypeUrl};
use portolan_types::Any;
use prost::Message as _;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::layout::Layout;
use crate::config_sources::Discovery;
use crate::encode::delimit;
use crate::schema::Schema;

/// The limit of protobuf's parsers.
const MAX_DEPTH: usize = 100;

const FROM_SENDER: [u32; 2] = [config_source::ADS, config_source::SELF];

const MALFORMED: &str = "the message is malformed";

/// The number of a field, its value, and its whole encoding.
type EncodedField<'a> = (u32, Value<'a>, &'a [u8]);

pub(super) struct Rewriter<'a> {
    layout: &'a Layout,
    /// The resources whose files the rewritten ones name.
    pub(super) referred: BTreeSet<(TypeUrl, Name)>,
}

impl<'a> Rewriter<'a> {
    pub(super) fn new(layout: &'a Layout) -> Self {
        Self {
            layout,
            referred: BTreeSet::new(),
        }
    }

    /// The error is the reason why files cannot express the resource.
    pub(super) fn resource(&mut self, resource: &Resource) -> Result<Any, String> {
        let any = Any {
            type_url: resource.type_url().to_string(),
            value: resource.body(),
        };
        self.any(any, "", 0)
    }

    fn any(&mut self, mut any: Any, name: &str, depth: usize) -> Result<Any, String> {
        let full_name = any.type_url.rsplit('/').next().unwrap_or_default();
        if let Some(message) = Schema::pool().get_message_by_name(full_name) {
            let mut value = Vec::with_capacity(any.value.len());
            self.message(&message, &any.value, name, depth + 1, &mut value)?;
            any.value = value.into();
        }
        Ok(any)
    }

    /// `name` is that of the innermost enclosing message that has one.
    fn message(
        &mut self,
        message: &MessageDescriptor,
        bytes: &[u8],
        name: &str,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        if depth > MAX_DEPTH {
            return Err(format!("has more than {MAX_DEPTH} nested messages"));
        }
        if message.full_name() == "google.protobuf.Any" {
            let any = Any::decode(bytes).map_err(|_| MALFORMED)?;
            out.extend(self.any(any, name, depth)?.encode_to_vec());
            return Ok(());
        }
        let fields: Result<Vec<_>, _> = protobuf::fields(bytes).encoded().collect();
        let fields = fields.map_err(|_| MALFORMED)?;
        let name = text(message, &fields, "name").unwrap_or(name);
        for &(number, value, encoded) in &fields {
            let Some(field) = message.get_field(number) else {
                out.extend_from_slice(encoded);
                continue;
            };
            // Only a message can contain a `ConfigSource`.
            let (Value::Bytes(value), Kind::Message(inner)) = (value, field.kind()) else {
                out.extend_from_slice(encoded);
                continue;
            };
            let start = out.len();
            if inner.full_name() == Discovery::CONFIG_SOURCE && is_from_sender(value) {
                let Some(discovery) = Discovery::of(&field) else {
                    return Err(unsupported(&field));
                };
                // Without a name of its own, the target has that of the enclosing message, as the endpoints of a cluster do.
                let own_name = discovery
                    .name_field
                    .and_then(|name_field| text(message, &fields, name_field));
                self.file_source(&discovery.target, own_name.unwrap_or(name), out);
            } else {
                self.message(&inner, value, name, depth + 1, out)?;
            }
            delimit(number, start, out);
        }
        Ok(())
    }

    /// Writes the `ConfigSource` with the path of a resource's file.
    fn file_source(&mut self, target: &TypeUrl, name: &str, out: &mut Vec<u8>) {
        let name = Name::from(&*Name::canonical(name));
        let path = self.layout.path(target, &name);
        out.extend(self.layout.source(&path).encode_to_vec());
        self.referred.insert((target.clone(), name));
    }
}

/// The value of a string field, unless it is empty. Of several values, protobuf takes the last.
fn text<'a>(
    message: &MessageDescriptor,
    fields: &[EncodedField<'a>],
    name: &str,
) -> Option<&'a str> {
    let wanted = message.get_field_by_name(name)?.number();
    let (_, value, _) = fields.iter().rfind(|(number, ..)| *number == wanted)?;
    let text = str::from_utf8(value.bytes()?).ok()?;
    if text.is_empty() { None } else { Some(text) }
}

fn unsupported(field: &FieldDescriptor) -> String {
    let field = field.full_name();
    format!("{field} names the control plane, and files cannot replace it there")
}

fn is_from_sender(source: &[u8]) -> bool {
    let mut fields = protobuf::fields(source).map_while(Result::ok);
    fields.any(|(number, _)| FROM_SENDER.contains(&number))
}
