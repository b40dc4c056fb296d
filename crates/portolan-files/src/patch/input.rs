//! Parses a patch, and applies it to an encoded message. Nothing here is generic, so users do not compile it again.

use std::path::Path;

use super::cache;
use super::error::Fault;
use crate::encode::Encoder;
use crate::parse::{CheckedValue, Parsed, check_length, parse, parse_shallow_yaml};
use crate::problem::Problems;
use crate::reader::with_large_stack;
use crate::schema::Schema;
use crate::tree::{Node, Value};

/// A patch with at most this many levels uses the stack of its caller, because a thread would cost more than the patch.
const MAX_SHALLOW_DEPTH: usize = 48;

#[derive(Clone, Copy)]
pub(super) enum Input<'a> {
    Fields(&'a serde_json::Value),
    Yaml(&'a str),
}

/// The message that a patch changes.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub(super) full_name: &'a str,
    pub(super) encoded: &'a [u8],
}

impl Input<'_> {
    /// Returns the encoded result.
    pub(super) fn apply(self, target: Target<'_>) -> Result<Vec<u8>, Fault> {
        match self {
            Self::Fields(value) => {
                let value = CheckedValue::new(value)?;
                let patch = || target.patched(&value.tree());
                if value.depth <= MAX_SHALLOW_DEPTH {
                    patch()
                } else {
                    on_large_stack(patch)
                }
            }
            Self::Yaml(text) => target.patched_by_yaml(text),
        }
    }
}

impl Target<'_> {
    fn patched_by_yaml(self, text: &str) -> Result<Vec<u8>, Fault> {
        check_length(text.len())?;
        if let Some(document) = cache::get(text) {
            return self.patched(&document);
        }
        let mut patch = |parsed: Parsed<'_>| {
            let Some(document) = only_document(parsed)? else {
                return Ok(self.encoded.to_vec());
            };
            // The thread for a deep patch has no cache, so every cached document fits its caller's stack.
            cache::insert(text, &document);
            self.patched(&document)
        };
        match parse_shallow_yaml(text, MAX_SHALLOW_DEPTH, &mut patch)? {
            Some(result) => result,
            None => on_large_stack(|| parse(Path::new("patch.yaml"), text.as_bytes(), &mut patch)?),
        }
    }

    fn patched(self, node: &Node<'_>) -> Result<Vec<u8>, Fault> {
        let schema = Schema::default();
        let name = self.full_name;
        let Some(message) = schema.find(name) else {
            return Err(Fault::new(format!("{name} is not a type of the xDS APIs")));
        };
        if node.is_object() && node.entries().is_empty() {
            return Ok(self.encoded.to_vec());
        }
        let mut problems = Problems::of_patch();
        let mut encoder = Encoder::new(&schema, &mut problems);
        let mut out = Vec::with_capacity(self.encoded.len());
        encoder.patch(&message, message.name(), self.encoded, node, &mut out);
        match encoder.problems.errors.first() {
            None => Ok(out),
            Some(error) => Err(Fault {
                path: encoder.error_path.to_string(),
                line_and_column: error.place().line_and_column(),
                cause: error.text().to_owned(),
            }),
        }
    }
}

/// Returns `None` for a text without content.
fn only_document(parsed: Parsed<'_>) -> Result<Option<Node<'_>>, Fault> {
    if let Some(warning) = parsed.warnings.into_iter().next() {
        return Err(warning.into());
    }
    if let Some(at) = parsed.unknown_tag {
        let reason =
            "YAML reads a word that starts with `!` as a tag, and drops it; put the text in quotes";
        return Err((at, reason.to_owned()).into());
    }
    let mut documents = parsed.documents;
    documents.retain(|document| !matches!(document.value, Value::Blank));
    if let Some(second) = documents.get(1) {
        let reason = "a second document; apply each one with a call of its own";
        return Err((second.at, reason.to_owned()).into());
    }
    Ok(documents.pop())
}

fn on_large_stack(work: impl FnOnce() -> Result<Vec<u8>, Fault> + Send) -> Result<Vec<u8>, Fault> {
    let result = with_large_stack(work);
    result.map_err(|error| Fault::new(format!("cannot start a thread to read it: {error}")))?
}

#[cfg(test)]
mod tests {
    use super::*;

    fn needs_thread(text: &str) -> bool {
        parse_shallow_yaml(text, MAX_SHALLOW_DEPTH, &mut |_| ())
            .unwrap()
            .is_none()
    }

    fn nested(levels: usize, value: &str) -> String {
        format!("{}{value}{}", "[".repeat(levels), "]".repeat(levels))
    }

    #[test]
    fn a_long_flat_patch_needs_no_thread() {
        let lines: Vec<_> = (0..500)
            .map(|at| format!("key-{at}: '[%REQ(X-PATH?:PATH)%]'"))
            .collect();
        assert!(!needs_thread(&lines.join("\n")));
    }

    #[test]
    fn a_deep_patch_needs_a_thread_even_if_aliases_hide_its_depth() {
        assert!(!needs_thread(&nested(MAX_SHALLOW_DEPTH, "1")));
        assert!(needs_thread(&nested(MAX_SHALLOW_DEPTH + 1, "1")));
        let aliased = format!("a: &a {}\nb: {}", nested(30, "1"), nested(30, "*a"));
        assert!(needs_thread(&aliased));
    }
}
