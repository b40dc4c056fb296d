//! The old and the new value of a changed setting, such as `timeout 5s → 50s`.
//!
//! A plan ends up in a pull request, and any free text can be a secret: a header for the backend, a script, a matcher. So beyond
//! the redaction of `portolan diff`, a text is shown only if it is a duration, a number, the value of an enum, or in a listed field.

use std::collections::BTreeMap;

use portolan::admin::internal::fields_between;
use portolan::core::internal::text::cut_middle;
use portolan::explain::internal::is_credential;
use portolan::types::Any;
use portolan_files::Printer;
use portolan_files::internal::{ClassifiedJson as Json, ClassifiedText as Text};
use serde_json::Value;

use super::map_keys::PUBLIC_MAPS;
use crate::print::counted;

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

/// A line for each changed field of these messages. The text before a pair is the name of its filter, or empty.
pub(super) fn describe<'m>(
    messages: impl IntoIterator<Item = (&'m str, [Option<&'m Any>; 2])>,
) -> Vec<String> {
    let mut lines = Vec::new();
    let mut omitted = 0;
    for (filter, sides) in messages {
        let [mut before, mut after] = sides.map(|side| side.map_or_else(empty_object, comparable));
        add_missing_objects(&mut before, &after);
        add_missing_objects(&mut after, &before);
        let (fields, unlisted) = fields_between(&before, &after);
        omitted += unlisted;
        let colon = if filter.is_empty() { "" } else { ": " };
        for field in fields {
            let [before, after] = [field.before, field.after]
                .map(|side| side.as_ref().map_or_else(|| "unset".to_owned(), show));
            let path = field.path;
            // The texts are redacted, so two different secrets look alike.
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
        lines.push(format!("and {}", counted(omitted, "further field")));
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

fn empty_object() -> Json {
    Json::Object(BTreeMap::new())
}

fn comparable(message: &Any) -> Json {
    let printed = Printer::new().json(&message.type_url, &message.value);
    let mut json = Json::new(printed, &is_secret);
    if let Json::Object(fields) = &mut json {
        fields.remove(&Text::public("@type"));
        name_headers(fields);
    }
    json
}

fn is_secret(field: &str, value: &Value) -> bool {
    let text = value.as_str().unwrap_or_default();
    let has_parameter = text.contains(['?', '=']);
    let is_public = PUBLIC_FIELDS.contains(&field) || PUBLIC_MAPS.contains(&field);
    has_parameter || is_binary(text) || !is_public
}

/// Such a text is no name or path, and would turn the plan into a binary file.
fn is_binary(text: &str) -> bool {
    text.contains('\0')
}

/// The differ pairs the elements of a list by their `name`. Each client sees the headers of a response, so these show their values.
fn name_headers(fields: &mut BTreeMap<Text, Json>) {
    for (field, is_for_clients) in [
        ("request_headers_to_add", false),
        ("response_headers_to_add", true),
    ] {
        let Some(Json::List(options)) = fields.get_mut(&Text::public(field)) else {
            continue;
        };
        for option in options {
            let Json::Object(option) = option else {
                continue;
            };
            let Some(Json::Object(mut header)) = option.remove(&Text::public("header")) else {
                continue;
            };
            let name = match header.remove(&Text::public("key")) {
                Some(Json::Text(name)) => revealed(&name),
                _ => Text::public(""),
            };
            if is_for_clients
                && !is_credential(name.expose())
                && let Some(Json::Text(value)) = header.get_mut(&Text::public("value"))
                // The query of a URL can have a credential.
                && !value.expose().contains('?')
            {
                *value = revealed(value);
            }
            option.insert(Text::public("name"), Json::Text(name));
            option.extend(header);
        }
    }
}

fn revealed(text: &Text) -> Text {
    Text::Public(text.expose().replace('\0', "\\0"))
}

/// With an empty `retry_policy` on the side that has none, the differ lists the fields of the other one. Likewise for a list of messages.
fn add_missing_objects(json: &mut Json, other: &Json) {
    let (Json::Object(fields), Json::Object(others)) = (json, other) else {
        return;
    };
    for (name, other) in others {
        // Secret keys look alike, so an added or removed entry stays in one line.
        if name.is_secret() && !fields.contains_key(name) {
            continue;
        }
        match other {
            Json::Object(inner) if !inner.is_empty() => {
                let own = fields.entry(name.clone()).or_insert_with(empty_object);
                add_missing_objects(own, other);
            }
            Json::List(elements) if matches!(elements.first(), Some(Json::Object(_))) => {
                fields
                    .entry(name.clone())
                    .or_insert_with(|| Json::List(Vec::new()));
            }
            _ => {}
        }
    }
}

/// The value as in YAML's flow style.
fn show(value: &Json) -> String {
    match value {
        Json::Text(text) => {
            let shown = text.to_string();
            shown.trim_start_matches("type.googleapis.com/").to_owned()
        }
        Json::List(elements) => {
            format!("[{}]", Vec::from_iter(elements.iter().map(show)).join(", "))
        }
        Json::Object(fields) => {
            let type_field = Text::public("@type");
            let fields = fields.iter().filter(|(name, _)| **name != type_field);
            let fields = fields.map(|(name, value)| format!("{name}: {}", show(value)));
            format!("{{{}}}", Vec::from_iter(fields).join(", "))
        }
        Json::Scalar(scalar) => scalar.to_string(),
    }
}
