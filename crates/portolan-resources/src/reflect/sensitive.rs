//! The fields of Envoy's API whose values are secrets.

use std::collections::HashSet;
use std::sync::LazyLock;

use portolan_core::internal::UNMARKED_SECRET_FIELDS;
use portolan_types::FILE_DESCRIPTOR_SET;
use prost::Message;

/// The full names of the fields with secrets.
static SENSITIVE: LazyLock<HashSet<String>> = LazyLock::new(|| {
    let set = FileSet::decode(FILE_DESCRIPTOR_SET).expect("the committed schema decodes");
    let unmarked = UNMARKED_SECRET_FIELDS.iter();
    let mut names = HashSet::from_iter(unmarked.map(|name| (*name).to_owned()));
    for file in set.files {
        add_marked(&file.package, &file.messages, &mut names);
    }
    names
});

/// Whether the values of the field with this full name are secrets, at any depth.
#[must_use]
pub fn is_sensitive_field(full_name: &str) -> bool {
    SENSITIVE.contains(full_name)
}

fn add_marked(scope: &str, messages: &[SensitiveType], names: &mut HashSet<String>) {
    for message in messages {
        let name = format!("{scope}.{}", message.name);
        for field in &message.fields {
            if let Some(options) = &field.options
                && options.is_sensitive
            {
                names.insert(format!("{name}.{}", field.name));
            }
        }
        add_marked(&name, &message.nested, names);
    }
}

/// The way from a `FileDescriptorSet` to the mark of a field. The descriptors of `prost-types` drop custom options.
#[derive(Message)]
struct FileSet {
    #[prost(message, repeated, tag = "1")]
    files: Vec<File>,
}

#[derive(Message)]
struct File {
    #[prost(string, tag = "2")]
    package: String,
    #[prost(message, repeated, tag = "4")]
    messages: Vec<SensitiveType>,
}

#[derive(Message)]
struct SensitiveType {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    fields: Vec<SensitiveField>,
    #[prost(message, repeated, tag = "3")]
    nested: Vec<Self>,
}

#[derive(Message)]
struct SensitiveField {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, optional, tag = "8")]
    options: Option<FieldOptions>,
}

#[derive(Message)]
struct FieldOptions {
    /// The extension `udpa.annotations.sensitive`.
    #[prost(bool, tag = "76569463")]
    is_sensitive: bool,
}

#[cfg(test)]
mod tests {
    use super::is_sensitive_field;

    #[test]
    fn marked_and_listed_fields_are_sensitive() {
        let certificate = "envoy.extensions.transport_sockets.tls.v3.TlsCertificate";
        assert!(is_sensitive_field(&format!("{certificate}.private_key")));
        assert!(!is_sensitive_field(&format!("{certificate}.ocsp_staple")));
        assert!(is_sensitive_field(
            "envoy.config.trace.v3.LightstepConfig.access_token"
        ));
    }
}
