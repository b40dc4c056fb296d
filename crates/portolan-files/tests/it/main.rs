//! Reads the documents of other control planes and tools, and hostile ones.

#![expect(
    clippy::unwrap_used,
    reason = "a test fails by panicking, in its fixtures too"
)]

mod dumps;
mod envoy;
mod forms;
mod hostile;
mod keys;
mod pasted;
mod patches;
mod quotations;
mod secrets;
mod streams;
mod subscription;
mod values;

use portolan_core::Resource;
use portolan_files::{Content, ReadError, Reader};

/// The short type and the name of each resource.
fn names(content: &Content) -> Vec<String> {
    let name = |resource: &Resource| {
        let kind = resource.type_url().message_name().rsplit('.').next();
        format!("{} {}", kind.unwrap_or_default(), resource.name())
    };
    content
        .resources()
        .iter()
        .map(|(_, resource)| name(resource))
        .collect()
}

fn read(text: &str) -> Content {
    let content = Reader::new().read("f", text.as_bytes());
    content.unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// The errors of a file that cannot be read.
fn errors(reader: &Reader, text: &[u8]) -> Vec<String> {
    match reader.read("f", text) {
        Err(ReadError::Invalid(problems)) => problems.iter().map(ToString::to_string).collect(),
        other => panic!("{other:?}"),
    }
}
