//! Parses a patch, and applies it to an encoded message. Nothing here is generic, so users do not compile it again.

use std::path::Path;

use super::cache::{self, Site};
use super::error::Fault;
use crate::encode::{Compiled, Encoder};
use crate::parse::{CheckedValue, Parsed, check_length, parse, parse_shallow_yaml};
use crate::problem::Problems;
use crate::reader::with_large_stack;
use crate::schema::Schema;
use crate::tree::{Node, Value};

/// A patch with at most this many levels uses the stack of its caller, because a thread would cost more than the patch.
const MAX_SHALLOW_DEPTH: usize = 48;

/// Enough for the encoded values of a typical patch.
const USUAL_LEN: usize = 128;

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

    /// Returns bytes for prost's `merge`, if the site's compiled patch covers this patch and this message. `encoded` encodes the
    /// message, which most patches do not need.
    pub(super) fn encode_compiled<'m>(
        self,
        site: Site,
        encoded: &dyn Fn() -> &'m [u8],
    ) -> Option<Vec<u8>> {
        let compiled = cache::compiled(site)?;
        let mut values = Vec::with_capacity(USUAL_LEN);
        self.with_cheap_tree(|node| compiled.encode(node, &mut values))?;
        if compiled.sets_oneof() && compiled.conflicts_with(encoded()) {
            return None;
        }
        Some(values)
    }

    /// Compiles a successful patch, if it is the first one of its site. `has_all_fields` checks whether the Rust type can decode a
    /// message without loss.
    pub(super) fn compile(self, site: Site, full_name: &str, has_all_fields: fn(Vec<u8>) -> bool) {
        cache::compile_once(site, || {
            let message = Schema::partial().find(full_name)?;
            let compiled = self.with_cheap_tree(|node| Compiled::new(&message, node))?;
            // This patch may have succeeded only because it sets a missing field to zero. prost would drop other values silently.
            let mut sample = Vec::new();
            compiled.encode_sample(&mut sample);
            has_all_fields(sample).then_some(compiled)
        });
    }

    /// Returns `None` if the patch would have to be parsed, or is too deep for the caller's stack.
    fn with_cheap_tree<T>(self, read: impl FnOnce(&Node<'_>) -> Option<T>) -> Option<T> {
        match self {
            Self::Fields(value) => {
                let value = CheckedValue::new(value).ok()?;
                if value.depth > MAX_SHALLOW_DEPTH {
                    return None;
                }
                read(&value.tree())
            }
            Self::Yaml(text) => read(&cache::get(text)?),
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
        let schema = Schema::partial();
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
