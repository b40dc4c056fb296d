use portolan_types::Any;
use prost::Message as _;
use prost_reflect::{DynamicMessage, SerializeOptions};
use serde_json::{Value, json};

use crate::redact::{has_secret, redacted};
use crate::schema::Schema;

/// Shows encoded messages without their secrets, for people and tools.
///
/// The schema marks the fields with secrets, such as private keys, passwords and tokens. Their text is replaced by
/// `[redacted]`, and their numbers are left out. This also applies to messages in an `Any`. Messages that the schema does not
/// have are replaced by their size.
///
/// In all other fields, the printer replaces private keys in PEM or DER format and the secret members of JSON Web Keys, also if
/// the whole value is in Base64. It does not recognize other secrets there, such as a token in a header.
///
/// ```
/// use portolan_files::Printer;
/// use portolan_resources::{TypedResource, build};
///
/// let secret = build::tls_certificate("web", "certificate", "private key").to_resource().build()?;
/// let json = Printer::new().json(secret.type_url().as_str(), &secret.body());
/// // In JSON, bytes are encoded in Base64: here "certificate" and "[redacted]".
/// assert_eq!(json["tls_certificate"]["certificate_chain"]["inline_bytes"], "Y2VydGlmaWNhdGU=");
/// assert_eq!(json["tls_certificate"]["private_key"]["inline_bytes"], "W3JlZGFjdGVkXQ==");
/// # Ok::<(), portolan_core::ResourceError>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Printer;

impl Printer {
    /// A printer for the messages of the xDS APIs.
    #[must_use]
    pub fn new() -> Self {
        Self
    }

    /// The message in the protobuf JSON format, with its `@type` and the names of the schema. Keys are sorted.
    #[must_use]
    pub fn json(self, type_url: &str, body: &[u8]) -> Value {
        let any = self.redacted(type_url, body);
        let options = SerializeOptions::new().use_proto_field_name(true);
        let mut message = DynamicMessage::new(Schema::known("google.protobuf.Any"));
        let json = message.merge(&*any.encode_to_vec()).ok().and_then(|()| {
            let json = serde_json::value::Serializer;
            message.serialize_with_options(json, &options).ok()
        });
        // A duration or a number can have a value that the format cannot express.
        json.unwrap_or_else(|| json!({ "@type": type_url, "error": "cannot be shown as JSON" }))
    }

    /// The message without its secrets, encoded.
    #[must_use]
    pub fn redacted(self, type_url: &str, body: &[u8]) -> Any {
        redacted(type_url, body).message
    }

    /// Whether the message has a secret that the printer hides. Use it to keep such messages out of a store.
    ///
    /// The path of a file with a secret does not count. A message that the schema does not have counts if it is in a sensitive
    /// field, or has a key in the form of text.
    #[must_use]
    pub fn has_secret(self, type_url: &str, body: &[u8]) -> bool {
        has_secret(type_url, body)
    }
}
