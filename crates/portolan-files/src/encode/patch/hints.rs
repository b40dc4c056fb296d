//! The remedies for slips that only a patch has, because its author does not see the message that a builder returned.

use prost_reflect::{FieldDescriptor, MessageDescriptor};

use super::any::{type_name, type_url};
use super::present::Present;
use crate::encode::{Encoder, is_well_known};
use crate::misplaced::field_named;
use crate::schema::Schema;
use crate::tree::Node;

const MANAGER: &str =
    "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";

/// The messages that builders make of a connection manager.
const AROUND_MANAGER: [&str; 2] = [
    "envoy.config.listener.v3.Listener",
    "envoy.config.listener.v3.FilterChain",
];

/// The keys of a filter, whose `typed_config` contains the extension's message.
const FILTER_KEYS: [&str; 6] = [
    "name",
    "disabled",
    "is_optional",
    "isOptional",
    "typed_config",
    "typedConfig",
];

/// The number of fields that an error lists.
const MAX_NAMES: usize = 5;

impl Encoder<'_> {
    /// The reason for a key that the message lacks, if the patch is meant for a message in it or around it.
    pub(super) fn wrong_receiver(
        &self,
        message: &MessageDescriptor,
        present: &Present<'_>,
        object: &Node<'_>,
        key: &str,
    ) -> Option<String> {
        let is_outermost = self.enclosing.is_empty();
        // The first unknown key of a pasted filter is usually `name`, whose own hint would mislead.
        let has_outer_level = is_outermost
            && FILTER_KEYS.contains(&key)
            && message.package_name().starts_with("envoy.extensions.")
            && wraps(object, message)
            && field_named(message, "typed_config").is_none();
        if has_outer_level {
            return Some(format!(
                "{} has no field \"typed_config\"; leave that level out, because this message is its content",
                message.full_name()
            ));
        }
        let remedy = if let Some(field) = self.any_with_field(message, present, key) {
            format!("it belongs in {field:?}")
        } else if is_outermost
            && AROUND_MANAGER.contains(&message.full_name())
            && field_named(&Schema::known(MANAGER), key).is_some()
        {
            "patch the connection manager before you pass it to `http_filter_chain`".to_owned()
        } else {
            return None;
        };
        // The key is a name of the schema, and so no secret.
        Some(format!(
            "{} has no field {key:?}; {remedy}",
            message.full_name()
        ))
    }

    /// The `Any` whose present message has this field. A builder such as `tcp_proxy` returns the filter around that message.
    fn any_with_field(
        &self,
        message: &MessageDescriptor,
        present: &Present<'_>,
        key: &str,
    ) -> Option<String> {
        for field in message.fields() {
            if field.is_list() || !is_well_known(&field.kind(), "Any") {
                continue;
            }
            let any = present.message(field.number());
            let packed = self.schema.find(type_name(type_url(&any)));
            if packed.is_some_and(|packed| field_named(&packed, key).is_some()) {
                return Some(field.name().to_owned());
            }
        }
        None
    }

    /// The reason for a value in the place of a message.
    pub(super) fn not_an_object(&self, message: &MessageDescriptor, node: &Node<'_>) -> String {
        let reason = format!("must be an object, and is {}", node.kind());
        if self.enclosing.is_empty() && node.text().is_some() {
            return reason + "; YAML needs `with_yaml`, and a space after each colon";
        }
        let fields = message.fields().take(MAX_NAMES);
        let names: Vec<_> = fields.map(|field| field.name().to_owned()).collect();
        if names.is_empty() {
            return reason + "; write `{}`";
        }
        let more = if message.fields().len() > MAX_NAMES {
            ", …"
        } else {
            ""
        };
        format!("{reason}; its fields are {}{more}", names.join(", "))
    }
}

/// Whether `object` has a `typed_config` that does not name a type other than `message`.
fn wraps(object: &Node<'_>, message: &MessageDescriptor) -> bool {
    let Some(config) = object.field("typed_config") else {
        return false;
    };
    let name = config.node.type_name();
    name.is_none_or(|name| name == message.full_name())
}

/// The reason for a value without `@type` in the place of an empty `Any`.
pub(super) fn missing_type(node: &Node<'_>) -> String {
    let mut has_wrapper = false;
    node.for_each_element(&mut |element| has_wrapper |= element.field("typed_config").is_some());
    let mut reason = "must be an object with `@type`".to_owned();
    if has_wrapper {
        reason += "; write only the content of \"typed_config\" here";
    }
    reason
}

/// The reason for a field whose oneof already has `member`, with content.
pub(super) fn excluded_member(field: &FieldDescriptor, member: &FieldDescriptor) -> String {
    const INLINE: &str = "validation_context";
    const SDS: &str = "validation_context_sds_secret_config";
    const COMBINED: &str = "combined_validation_context";

    let name = member.name();
    // Clearing one of these members removes the CA, and Envoy then accepts any peer.
    let remedy = match (field.name(), name) {
        (INLINE, COMBINED) => {
            "to keep the CA, patch combined_validation_context.default_validation_context"
        }
        (SDS, COMBINED) => "patch this field inside combined_validation_context",
        (INLINE | COMBINED, SDS) | (SDS | COMBINED, INLINE) => {
            "to keep the CA, write combined_validation_context with both default_validation_context and \
             validation_context_sds_secret_config, and set the excluded field to null"
        }
        _ => "to replace that field, also set it to null",
    };
    format!("excludes {name}, whose content would be lost; {remedy}")
}
