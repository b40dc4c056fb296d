//! The places of the strings in the requests of Envoy's other services, as a table for `lossy.rs` in `portolan-types`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use anyhow::Result;
use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};

use crate::families::Gate;
use crate::rust::{Files, HEADER};

const STRICT_CODEC: &str = "tonic_prost::ProstCodec";
const LOSSY_CODEC: &str = "crate::lossy::LossyCodec";

/// Adds the table, and gives the lossy codec to the stubs of the `services` feature.
///
/// Envoy copies the bytes of its clients into these requests. The discovery services keep the strict codec, because their strings
/// identify nodes and resources.
pub(crate) fn add(
    pool: &DescriptorPool,
    gates: &BTreeMap<String, Gate>,
    files: &mut Files,
) -> Result<()> {
    let mut messages = BTreeMap::new();
    for service in pool.services() {
        let package = service.package_name();
        if !matches!(gates.get(package), Some(Gate::AnyOf(_))) {
            continue;
        }
        for method in service.methods() {
            collect(method.input(), &mut messages);
        }
        if let Some(code) = files.get_mut(&format!("{}.rs", package.replace('.', "/"))) {
            *code = str::from_utf8(code)?
                .replace(STRICT_CODEC, LOSSY_CODEC)
                .into_bytes();
        }
    }
    files.insert("strings.rs".to_owned(), table(&messages)?.into_bytes());
    let root = files.entry("mod.rs".to_owned()).or_default();
    root.extend(b"#[cfg(feature = \"services\")]\npub(crate) mod strings;\n");
    Ok(())
}

fn collect(message: MessageDescriptor, messages: &mut BTreeMap<String, MessageDescriptor>) {
    if messages
        .insert(message.full_name().to_owned(), message.clone())
        .is_some()
    {
        return;
    }
    for field in message.fields() {
        if let Kind::Message(inner) = field.kind() {
            collect(inner, messages);
        }
    }
}

fn table(messages: &BTreeMap<String, MessageDescriptor>) -> Result<String> {
    let mut text = HEADER.to_owned();
    text.push_str("\nuse crate::lossy::Content::{Message, Text};\nuse crate::lossy::Fields;\n\n");
    text.push_str("/// By name.\npub(crate) static MESSAGES: &[(&str, Fields)] = &[\n");
    for (name, message) in messages {
        let mut fields = Vec::new();
        for field in message.fields() {
            let number = field.number();
            match field.kind() {
                Kind::String => fields.push(format!("({number}, Text)")),
                Kind::Message(inner) => {
                    fields.push(format!("({number}, Message({:?}))", inner.full_name()))
                }
                _ => {}
            }
        }
        if !fields.is_empty() {
            writeln!(text, "    ({name:?}, &[{}]),", fields.join(", "))?;
        }
    }
    text.push_str("];\n");
    Ok(text)
}
