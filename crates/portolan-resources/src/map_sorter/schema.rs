//! The part of descriptors that leads to maps: the fields whose values are messages.

use std::collections::BTreeMap;
use std::fmt;

use portolan_types::prost_types::field_descriptor_proto::Type;
use portolan_types::prost_types::{DescriptorProto, FileDescriptorSet, MessageOptions};
use prost::Message as _;

use super::MapSortError;

#[derive(Clone, Default)]
pub(super) struct MapSchema {
    /// Indices of `messages`, by full name.
    names: BTreeMap<String, usize>,
    messages: Vec<SortedType>,
}

#[derive(Clone, Default)]
pub(super) struct SortedType {
    pub(super) name: String,
    pub(super) is_map_entry: bool,
    /// The index of the type of each field with a message, by field number.
    fields: BTreeMap<u32, usize>,
    /// False while only a field has named the type.
    is_declared: bool,
}

impl MapSchema {
    /// Adds an encoded `FileDescriptorSet`.
    pub(super) fn add(&mut self, set: &[u8]) -> Result<(), MapSortError> {
        let invalid = |reason| MapSortError::Descriptors { reason };
        let set = FileDescriptorSet::decode(set).map_err(|error| invalid(error.to_string()))?;
        if set.file.is_empty() {
            return Err(invalid("it has no files".to_owned()));
        }
        for file in &set.file {
            for message in &file.message_type {
                self.declare(file.package(), message);
            }
        }
        match self.messages.iter().find(|message| !message.is_declared) {
            Some(SortedType { name, .. }) => Err(invalid(format!(
                "a field has the unknown type {name:?}; write the set with `--include_imports`"
            ))),
            None => Ok(()),
        }
    }

    pub(super) fn find(&self, name: &str) -> Option<&SortedType> {
        self.names.get(name).map(|index| &self.messages[*index])
    }

    /// The type of a field, if the field is known and has a message.
    pub(super) fn field(&self, of: &SortedType, number: u32) -> Option<&SortedType> {
        of.fields.get(&number).map(|index| &self.messages[*index])
    }

    fn declare(&mut self, scope: &str, message: &DescriptorProto) {
        let name = format!("{scope}.{}", message.name());
        for nested in &message.nested_type {
            self.declare(&name, nested);
        }
        let fields = message.field.iter();
        let fields = fields.filter(|field| field.r#type() == Type::Message);
        let fields = fields.filter_map(|field| {
            let number = u32::try_from(field.number()).ok()?;
            Some((number, self.index(field.type_name())))
        });
        let fields = fields.collect();
        let index = self.index(&name);
        let declared = &mut self.messages[index];
        declared.fields = fields;
        declared.is_map_entry = (message.options.as_ref()).is_some_and(MessageOptions::map_entry);
        declared.is_declared = true;
    }

    /// The name can start with a dot, as it does in a field or for a file without a package.
    fn index(&mut self, name: &str) -> usize {
        let name = name.trim_start_matches('.');
        *self.names.entry(name.to_owned()).or_insert_with(|| {
            self.messages.push(SortedType {
                name: name.to_owned(),
                ..SortedType::default()
            });
            self.messages.len() - 1
        })
    }
}

impl fmt::Debug for MapSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} message types", self.messages.len())
    }
}
