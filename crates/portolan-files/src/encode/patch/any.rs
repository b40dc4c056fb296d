//! Patches the message in an `Any`, or replaces it by one of another type.

use portolan_core::internal::protobuf;
use prost_reflect::MessageDescriptor;

use super::hints::missing_type;
use super::present::Present;
use super::sockets::lost_layer;
use crate::encode::well_known::is_packed_as_value;
use crate::encode::{Encoder, delimit};
use crate::tree::Node;

/// The fields of `google.protobuf.Any`.
const TYPE_URL: u32 = 1;
pub(super) const VALUE: u32 = 2;

impl Encoder<'_> {
    pub(super) fn patch_any(
        &mut self,
        label: &str,
        present: &Present<'_>,
        node: &Node<'_>,
        out: &mut Vec<u8>,
    ) {
        if !node.is_object() {
            return self.problems.error(node.at, missing_type(node));
        }
        let present_url = type_url(present.bytes());
        let present_name = type_name(present_url);
        let has_type = node.get("@type").is_some();
        let keeps_type =
            !present_url.is_empty() && (!has_type || node.type_name() == Some(present_name));
        let has_fields = node.fields().iter().any(|entry| entry.key != "@type");
        if !has_fields && (keeps_type || !has_type) {
            return out.extend_from_slice(present.bytes());
        }
        if !keeps_type {
            if let Some((url, message)) = self.new_type(node) {
                let start = out.len();
                self.pack(url, &message, label, &[], node, out);
                if let Some(reason) = lost_layer(self.schema, present.bytes(), &out[start..]) {
                    self.problems.error(node.at, reason);
                }
            }
            return;
        }
        let Some(message) = self.schema.find(present_name) else {
            let reason = format!(
                "has a message of the unknown type {present_name:?}; set its fields before you pack it"
            );
            return self.problems.error(node.at, reason);
        };
        let content = present.contents(VALUE).last().unwrap_or_default();
        self.pack(present_url, &message, label, content, node, out);
    }

    /// The URL in `@type`, and its message.
    fn new_type<'n>(&mut self, node: &'n Node<'_>) -> Option<(&'n str, MessageDescriptor)> {
        let Some(url) = node.get("@type") else {
            self.problems.error(node.at, missing_type(node));
            return None;
        };
        let message = self.type_of(node, "not checked")?;
        let text = url.text()?;
        // Envoy finds the extension by a bare name, and then cannot unpack its configuration.
        if !text.contains('/') {
            let reason = "`@type` must start with type.googleapis.com/".to_owned();
            self.problems.error(url.at, reason);
        }
        Some((text, message))
    }

    /// Appends the fields of an `Any` whose message results from `content` and the patch.
    fn pack(
        &mut self,
        url: &str,
        message: &MessageDescriptor,
        label: &str,
        content: &[u8],
        node: &Node<'_>,
        out: &mut Vec<u8>,
    ) {
        let start = out.len();
        out.extend_from_slice(url.as_bytes());
        delimit(TYPE_URL, start, out);

        let start = out.len();
        if !is_packed_as_value(message) {
            self.patch(message, label, content, node, out);
        } else if let Some(value) = self.packed_value(message, label, node) {
            if value.is_null() && message.name() != "Value" {
                self.deny_blank(value, value.at);
            } else {
                self.patch(message, label, content, value, out);
            }
        }
        if out.len() > start {
            delimit(VALUE, start, out);
        }
    }
}

/// The URL in an encoded `Any`. Empty if there is none.
pub(super) fn type_url(any: &[u8]) -> &str {
    let url = protobuf::repeated(any, TYPE_URL).last();
    str::from_utf8(url.unwrap_or_default()).unwrap_or_default()
}

pub(super) fn type_name(url: &str) -> &str {
    url.rsplit('/').next().unwrap_or(url)
}
