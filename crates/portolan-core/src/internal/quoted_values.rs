//! Finds the values of resources that an error quotes, for a build without the schema that marks sensitive fields.
//!
//! Any string can be a secret then. Say Envoy NACKs a listener with:
//!
//! ```text
//! Error adding/updating listener(s) ingress: Duplicated credential key: 'key-4711'
//! ```
//!
//! The listener has a field with the value `key-4711`, so the result is `'key-4711'`. The quotation marks are part of the result,
//! because a value such as `listener` must not hide the words around a quotation. The session reads the rejected names from them.

use std::collections::BTreeSet;

use super::protobuf::{Value, fields};
use super::quoted_secrets::{MAX_ESCAPINGS, Reading, Secrets, TRUNCATED};
use crate::Resource;

const QUOTATION_MARKS: [u8; 3] = *b"'\"`";

/// The limit of protobuf's decoders for nested messages.
const MAX_DEPTH: usize = 100;

/// A longer value can be a secret even if it has only punctuation.
const MAX_SEPARATOR_LEN: usize = 7;

/// Returns the quotations in a text whose content is a field of one of these resources, or a line of such a field. Pass them to
/// [`without_quoted_secrets`](super::quoted_secrets::without_quoted_secrets).
///
/// The names of the resources, of types and of Envoy's extensions are left out. The work is a few binary searches for each field.
#[must_use]
pub fn quoted_values(text: &[u8], resources: &[&Resource]) -> Vec<Vec<u8>> {
    let text = text.trim_suffix(TRUNCATED.as_bytes());
    let mut readings = vec![Reading::of(text)];
    for escapings in 0..MAX_ESCAPINGS {
        if !readings[escapings].bytes.contains(&b'\\') {
            break;
        }
        readings.push(readings[escapings].unescaped());
    }

    // Apostrophes and marks inside of values make it impossible to pair the marks, so each one may start a quotation.
    let mut tails = Vec::new();
    for reading in &readings {
        for (at, byte) in reading.bytes.iter().enumerate() {
            if QUOTATION_MARKS.contains(byte) {
                tails.push(&reading.bytes[at..]);
            }
        }
    }
    if tails.is_empty() {
        return Vec::new();
    }

    let mut search = Search {
        tails: Secrets::new(&tails),
        max_len: text.len(),
        candidate: Vec::new(),
        found: BTreeSet::new(),
    };
    for resource in resources {
        search.message(&resource.body(), 0);
    }
    let mut found = search.found;
    for resource in resources {
        for mark in QUOTATION_MARKS {
            found.remove(&[&[mark], resource.name().as_bytes(), &[mark]].concat());
        }
    }
    found.into_iter().collect()
}

struct Search<'a> {
    /// The rest of the text from each quotation mark on.
    tails: Secrets<'a>,
    /// The length of the text. It cannot quote more of a value.
    max_len: usize,
    /// A buffer for a value between two marks.
    candidate: Vec<u8>,
    found: BTreeSet<Vec<u8>>,
}

impl Search<'_> {
    /// Strings and messages have the same wire type, so each such field is tried as both.
    fn message(&mut self, message: &[u8], depth: usize) {
        for field in fields(message).map_while(Result::ok) {
            let (_, Value::Bytes(value)) = field else {
                continue;
            };
            self.value(value);
            // A parser of a secret, such as a file of passwords, quotes only the invalid line.
            if value.contains(&b'\n')
                && let Ok(text) = str::from_utf8(value)
            {
                for line in text.lines() {
                    self.value(line.trim().as_bytes());
                }
            }
            if depth < MAX_DEPTH {
                self.message(value, depth + 1);
            }
        }
    }

    fn value(&mut self, value: &[u8]) {
        if is_separator(value) || is_api_name(value) {
            return;
        }
        for mark in QUOTATION_MARKS {
            self.candidate.clear();
            self.candidate.push(mark);
            self.candidate
                .extend(&value[..value.len().min(self.max_len)]);
            self.candidate.push(mark);
            if self.tails.any_starts_with(&self.candidate) {
                self.found.insert(self.candidate.clone());
            }
            // The text can end inside of a quotation: Envoy cuts it at 4,096 bytes, and at a NUL.
            if let Some(len) = self.tails.longest_prefix_of(&self.candidate)
                && !is_separator(&self.candidate[1..len])
            {
                self.found.insert(self.candidate[..len].to_vec());
            }
        }
    }
}

/// Whether the bytes are like the `, ` between two quotations.
fn is_separator(value: &[u8]) -> bool {
    let is_punctuation = |byte: &u8| byte.is_ascii() && !byte.is_ascii_alphanumeric();
    value.len() <= MAX_SEPARATOR_LEN && value.iter().all(is_punctuation)
}

/// Whether a value is the name of a type, or of one of Envoy's extensions.
fn is_api_name(value: &[u8]) -> bool {
    let has_prefix = value.starts_with(b"envoy.") || value.starts_with(b"type.googleapis.com/");
    let is_in_name = |byte: &u8| byte.is_ascii_alphanumeric() || b"._/".contains(byte);
    has_prefix && value.iter().all(is_in_name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::internal::quoted_secrets::without_quoted_secrets;
    use crate::well_known::LISTENER;

    fn field(content: &[u8]) -> Vec<u8> {
        let len = u8::try_from(content.len()).unwrap();
        assert!(len < 128);
        [&[0x12, len], content].concat()
    }

    /// The text after its redaction, for the listener `ingress` with these values in nested messages.
    fn shown(text: &str, values: &[&str]) -> String {
        let mut body = field(b"ingress");
        for value in values {
            body.extend(field(&field(value.as_bytes())));
        }
        let listener = Resource::builder(LISTENER, "ingress", body);
        let found = quoted_values(text.as_bytes(), &[&listener.build().unwrap()]);
        let found = Vec::from_iter(found.iter().map(Vec::as_slice));
        without_quoted_secrets(text.as_bytes(), &found, &["ingress"])
    }

    #[test]
    fn a_quoted_value_is_hidden_whatever_its_characters() {
        for key in ["key-4711", "k", "a'b\"c`d", "ключ", "!?#$%&*+", "envoy.a-1"] {
            for mark in ["'", "\"", "`"] {
                let text = format!("can't add key: {mark}{key}{mark}.");
                assert_eq!(shown(&text, &[key]), "can't add key: [redacted].", "{text}");
            }
        }
    }

    #[test]
    fn an_escaped_value_is_hidden() {
        let json = r#"{"key":"a\u003cb\"c","other":1}"#;
        assert_eq!(shown(json, &["a<b\"c"]), r#"{"key":[redacted],"other":1}"#);
    }

    #[test]
    fn a_quoted_line_of_a_value_is_hidden() {
        let text = "invalid line 'bob:hunter2'";
        let file = "ada:secret\n  bob:hunter2\n";
        assert_eq!(shown(text, &[file]), "invalid line [redacted]");
    }

    #[test]
    fn a_value_in_which_the_text_ends_is_hidden() {
        let cut = format!("key: 'one tw{TRUNCATED}");
        let expected = format!("key: [redacted]{TRUNCATED}");
        assert_eq!(shown(&cut, &["one two"]), expected);
        assert_eq!(shown("key: 'one", &["one\0two"]), "key: [redacted]");
    }

    #[test]
    fn names_and_other_quotations_stay() {
        let text = "'ingress', 'envoy.filters.http.lua' and 'other' lack the field 'key'\n";
        let values = ["envoy.filters.http.lua", ", ", "api_key", "oth", "field"];
        assert_eq!(shown(text, &values), text);
    }

    #[test]
    fn a_long_list_of_rejected_resources_keeps_each_name() {
        let list = |value: &str| {
            let mut text = "Error adding/updating listener(s) ".to_owned();
            for number in 0..100 {
                text += &format!("l{number}: bad \\d in {value}\n");
            }
            text
        };
        let text = list("'listener'");
        assert_eq!(shown(&text, &["listener"]), list("[redacted]"));
    }
}
