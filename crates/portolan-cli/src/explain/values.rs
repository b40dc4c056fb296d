//! The old and the new value of a changed setting, such as `timeout 5s → 50s`.
//!
//! A plan ends up in a pull request, and any free text can be a secret: a header for the backend, a script, a matcher. So beyond
//! the redaction of `portolan diff`, a text is shown only if it is a duration, a number, the value of an enum, or in a listed field.

use portolan::admin::fields_between;
use portolan::core::REDACTED;
use portolan::core::internal::text::cut_middle;
use portolan::explain::is_credential;
use portolan::types::Any;
use portolan_files::{Printer, visit_free_texts};
use serde_json::{Map, Value, json};

use super::map_keys::PUBLIC_MAPS;

const MAX_LINES: usize = 6;
const MAX_VALUE_BYTES: usize = 120;
/// The equal characters before the first difference of two long values.
const CONTEXT_CHARS: usize = 20;

/// The fields whose texts are names or paths, and no secrets.
const PUBLIC_FIELDS: &[&str] = &[
    "address",
    "address_prefix",
    "allow_headers",
    "allow_methods",
    "alpn_protocols",
    "cluster",
    "cluster_name",
    "collector_cluster",
    "expose_headers",
    "header_name",
    "host_redirect",
    "host_rewrite_header",
    "host_rewrite_literal",
    "internal_only_headers",
    "issuer",
    "name",
    "operation",
    "path_redirect",
    "prefix_rewrite",
    "provider_name",
    "request_headers_to_remove",
    "requirement_name",
    "response_headers_to_remove",
    "retry_on",
    "runtime_key",
    "service_name",
    "sni",
    "stat_prefix",
    "substitution",
    "upgrade_type",
];

/// Encloses a text that the differ compares, and that the output leaves out. No text contains it otherwise.
const HIDDEN: char = '\0';

/// A line for each changed field of these messages. The text before a pair is the name of its filter, or empty.
pub(super) fn describe<'m>(
    messages: impl IntoIterator<Item = (&'m str, [Option<&'m Any>; 2])>,
) -> Vec<String> {
    let mut lines = Vec::new();
    let mut omitted = 0;
    for (filter, sides) in messages {
        let [mut before, mut after] = sides.map(|side| side.map_or_else(|| json!({}), comparable));
        add_missing_objects(&mut before, &after);
        add_missing_objects(&mut after, &before);
        let (fields, unlisted) = fields_between(&before, &after);
        omitted += unlisted;
        let colon = if filter.is_empty() { "" } else { ": " };
        for field in fields {
            let [before, after] = [field.before, field.after]
                .map(|side| side.as_ref().map_or_else(|| "unset".to_owned(), show));
            let path = without_hidden(&field.path);
            if before == after {
                lines.push(format!("{filter}{colon}{path} changed"));
                continue;
            }
            let [before, after] = shortened([&before, &after]);
            lines.push(format!("{filter}{colon}{path} {before} → {after}"));
        }
    }
    omitted += lines.len().saturating_sub(MAX_LINES);
    lines.truncate(MAX_LINES);
    if omitted > 0 {
        lines.push(format!(
            "and {}",
            crate::check::counted(omitted, "further field")
        ));
    }
    lines
}

/// Cuts long values so that their first difference and their end stay.
fn shortened(values: [&str; 2]) -> [String; 2] {
    let pairs = values[0].chars().zip(values[1].chars());
    let equal = pairs.take_while(|(old, new)| old == new).count();
    let is_long = values.iter().any(|text| text.len() > MAX_VALUE_BYTES);
    let skipped = if is_long {
        equal.saturating_sub(CONTEXT_CHARS)
    } else {
        0
    };
    let mark = if skipped > 0 { "…" } else { "" };
    values.map(|text| {
        let rest: String = text.chars().skip(skipped).collect();
        format!("{mark}{}", cut_middle(&rest, MAX_VALUE_BYTES))
    })
}

fn comparable(message: &Any) -> Value {
    let mut json = Printer::new().json(&message.type_url, &message.value);
    visit_free_texts(&mut json, &mut |field, value| {
        let has_parameter = value.as_str().is_some_and(|text| text.contains(['?', '=']));
        let has_marker = value.as_str().is_some_and(|text| text.contains(HIDDEN));
        let is_public = PUBLIC_FIELDS.contains(&field) || PUBLIC_MAPS.contains(&field);
        if has_parameter || has_marker || !is_public {
            let text = value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned);
            *value = format!("{HIDDEN}{}{HIDDEN}", text.replace(HIDDEN, "\\0")).into();
        }
    });
    if let Some(fields) = json.as_object_mut() {
        fields.remove("@type");
        name_headers(fields);
    }
    json
}

/// The differ pairs the elements of a list by their `name`. Each client sees the headers of a response, so these show their values.
fn name_headers(fields: &mut Map<String, Value>) {
    let revealed = |text: &Value| {
        text.as_str()
            .unwrap_or_default()
            .trim_matches(HIDDEN)
            .to_owned()
    };
    for (field, is_for_clients) in [
        ("request_headers_to_add", false),
        ("response_headers_to_add", true),
    ] {
        let options = fields.get_mut(field).and_then(Value::as_array_mut);
        for option in options
            .into_iter()
            .flatten()
            .filter_map(Value::as_object_mut)
        {
            let Some(Value::Object(mut header)) = option.remove("header") else {
                continue;
            };
            let name = revealed(&header.remove("key").unwrap_or_default());
            if is_for_clients
                && !is_credential(&name)
                && let Some(value) = header.get_mut("value")
                // The query of a URL can have a credential.
                && !revealed(value).contains('?')
            {
                *value = revealed(value).into();
            }
            option.insert("name".to_owned(), name.into());
            option.extend(header);
        }
    }
}

/// With an empty `retry_policy` on the side that has none, the differ lists the fields of the other one. Likewise for a list of messages.
fn add_missing_objects(json: &mut Value, other: &Value) {
    let (Value::Object(fields), Value::Object(others)) = (json, other) else {
        return;
    };
    for (name, other) in others {
        // Hidden keys look alike, so an added or removed entry stays in one line.
        if name.contains(HIDDEN) && !fields.contains_key(name) {
            continue;
        }
        if other.as_object().is_some_and(|inner| !inner.is_empty()) {
            add_missing_objects(fields.entry(name).or_insert_with(|| json!({})), other);
        } else if other[0].is_object() {
            fields.entry(name).or_insert_with(|| json!([]));
        }
    }
}

/// A path has the keys of maps, and the names of the elements of lists.
fn without_hidden(path: &str) -> String {
    Vec::from_iter(path.split(HIDDEN).step_by(2)).join(REDACTED)
}

/// The value as in YAML's flow style.
fn show(value: &Value) -> String {
    match value {
        Value::String(text) if text.contains(HIDDEN) => REDACTED.to_owned(),
        Value::String(text) => text.trim_start_matches("type.googleapis.com/").to_owned(),
        Value::Array(elements) => {
            format!("[{}]", Vec::from_iter(elements.iter().map(show)).join(", "))
        }
        Value::Object(fields) => {
            let fields = fields.iter().filter(|(name, _)| *name != "@type");
            let fields =
                fields.map(|(name, value)| format!("{}: {}", without_hidden(name), show(value)));
            format!("{{{}}}", Vec::from_iter(fields).join(", "))
        }
        _ => value.to_string(),
    }
}
