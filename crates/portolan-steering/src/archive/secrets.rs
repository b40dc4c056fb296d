use portolan_core::Resource;
use portolan_core::well_known::{ENDPOINT, LOCALITY_ENDPOINT};
use portolan_files::Printer;
use serde_json::Value;

/// The replacement for a sensitive field, as text and in Base64.
const REDACTED: [&str; 2] = ["[redacted]", "W3JlZGFjdGVkXQ=="];

/// Fields of a `DataSource` that only locate a secret.
const LOCATIONS: [&str; 3] = ["filename", "environment_variable", "watched_directory"];

/// Whether a store gets secrets, and resources that contain some.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Secrets {
    Omit,
    Store,
}

/// Whether a resource has a value in a field that the schema marks as sensitive, or a private key in PEM format anywhere.
pub(super) fn has_inline_secret(resource: &Resource) -> bool {
    let (url, body) = (resource.type_url(), resource.body());
    let contains = |bytes: &[u8], text| String::from_utf8_lossy(bytes).contains(text);
    if contains(&body, "PRIVATE KEY-----") {
        return true;
    }
    // Endpoints change most often, and their schema has no sensitive fields.
    if [ENDPOINT, LOCALITY_ENDPOINT].contains(url)
        || !contains(
            &Printer::new().redacted(url.as_str(), &body).value,
            REDACTED[0],
        )
    {
        return false;
    }
    let json = Printer::new().json(url.as_str(), &body);
    json.get("error").is_some() || is_redacted(&json)
}

fn is_redacted(value: &Value) -> bool {
    match value {
        Value::String(text) => REDACTED.contains(&text.as_str()),
        Value::Array(values) => values.iter().any(is_redacted),
        Value::Object(fields) => fields
            .iter()
            .any(|(name, value)| !LOCATIONS.contains(&name.as_str()) && is_redacted(value)),
        _ => false,
    }
}
