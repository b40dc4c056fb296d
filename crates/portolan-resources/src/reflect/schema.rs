//! The names and types of the fields in `portolan-types`.

use std::collections::HashMap;
use std::sync::LazyLock;

use portolan_types::FILE_DESCRIPTOR_SET;
use portolan_types::prost_types::field_descriptor_proto::{Label, Type};
use portolan_types::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet, MessageOptions,
};
use prost::Message as _;

use super::sensitive::is_sensitive_field;

pub(super) const ANY: &str = "google.protobuf.Any";

/// Protobuf decoders have the same limit for nested messages, so Envoy rejects a deeper resource.
pub(super) const MAX_DEPTH: usize = 100;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let set = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET);
    let mut schema = Schema::default();
    for file in set.expect("the committed schema decodes").file {
        let package = file.package().to_owned();
        schema.declare(&package, file.message_type, file.enum_type);
    }
    schema
});

/// The types by their full names.
#[derive(Default)]
struct Schema {
    messages: HashMap<String, MessageType>,
    enums: HashMap<String, EnumDescriptorProto>,
}

pub(super) struct MessageType {
    pub(super) name: String,
    pub(super) is_map_entry: bool,
    /// Sorted by number.
    fields: Vec<Field>,
}

pub(super) struct Field {
    pub(super) name: String,
    pub(super) number: u32,
    pub(super) kind: Type,
    pub(super) is_repeated: bool,
    /// Whether its values are secrets, at any depth.
    pub(super) is_sensitive: bool,
    /// The position of its oneof in the message.
    pub(super) oneof: Option<i32>,
    /// The full name of its message or enum.
    type_name: String,
}

/// Takes a type URL or a full name.
pub(super) fn message_type(type_url: &str) -> Option<&'static MessageType> {
    SCHEMA.messages.get(full_name(type_url))
}

pub(super) fn full_name(type_url: &str) -> &str {
    type_url.rsplit('/').next().unwrap_or_default()
}

impl Schema {
    fn declare(
        &mut self,
        scope: &str,
        messages: Vec<DescriptorProto>,
        enums: Vec<EnumDescriptorProto>,
    ) {
        for choices in enums {
            self.enums
                .insert(format!("{scope}.{}", choices.name()), choices);
        }
        for message in messages {
            let name = format!("{scope}.{}", message.name());
            self.declare(&name, message.nested_type, message.enum_type);
            let mut fields = Vec::new();
            for field in &message.field {
                fields.push(Field::new(&name, field));
            }
            fields.sort_by_key(|field| field.number);
            let declared = MessageType {
                name: name.clone(),
                is_map_entry: message
                    .options
                    .as_ref()
                    .is_some_and(MessageOptions::map_entry),
                fields,
            };
            self.messages.insert(name, declared);
        }
    }
}

impl MessageType {
    pub(super) fn field(&self, number: u32) -> Option<&Field> {
        let position = self
            .fields
            .binary_search_by_key(&number, |field| field.number);
        position.ok().map(|at| &self.fields[at])
    }

    pub(super) fn has_sensitive_field(&self) -> bool {
        self.fields.iter().any(|field| field.is_sensitive)
    }

    /// JSON has a name as in the schema, or in lower camel case.
    pub(super) fn field_named(&self, key: &str) -> Option<&Field> {
        let mut fields = self.fields.iter();
        fields.find(|field| field.name == key || camel_case(&field.name) == key)
    }

    /// The field that is one edit away from an unknown key. The field of a newer Envoy differs more.
    pub(super) fn field_similar_to(&self, key: &str) -> Option<&Field> {
        let letters = |name: &str| name.replace('_', "").to_ascii_lowercase();
        let written = letters(key);
        let mut fields = self.fields.iter();
        fields.find(|field| strsim::osa_distance(&written, &letters(&field.name)) <= 1)
    }

    /// The name without its package, as a path has it: `upstream_tls_context`.
    pub(super) fn path_step(&self) -> String {
        let mut step = String::new();
        let mut follows_lower_case = false;
        for letter in self.name.rsplit('.').next().unwrap_or_default().chars() {
            if letter.is_ascii_uppercase() && follows_lower_case {
                step.push('_');
            }
            step.push(letter.to_ascii_lowercase());
            follows_lower_case = !letter.is_ascii_uppercase();
        }
        step
    }
}

impl Field {
    fn new(message_name: &str, field: &FieldDescriptorProto) -> Self {
        Self {
            name: field.name().to_owned(),
            number: field.number().unsigned_abs(),
            kind: field.r#type(),
            is_repeated: field.label() == Label::Repeated,
            is_sensitive: is_sensitive_field(&format!("{message_name}.{}", field.name())),
            oneof: field.oneof_index,
            type_name: field.type_name().trim_start_matches('.').to_owned(),
        }
    }

    pub(super) fn message(&self) -> Option<&'static MessageType> {
        if self.kind != Type::Message {
            return None;
        }
        SCHEMA.messages.get(&self.type_name)
    }

    /// The number of a value of its enum. Envoy accepts the name in any case.
    pub(super) fn enum_number(&self, name: &str) -> Option<i32> {
        let mut values = SCHEMA.enums.get(&self.type_name)?.value.iter();
        let value = values.find(|value| value.name().eq_ignore_ascii_case(name))?;
        Some(value.number())
    }
}

fn camel_case(name: &str) -> String {
    let mut camel = String::new();
    let mut starts_word = false;
    for letter in name.chars() {
        if letter != '_' {
            camel.push(if starts_word {
                letter.to_ascii_uppercase()
            } else {
                letter
            });
        }
        starts_word = letter == '_';
    }
    camel
}
