//! Turns the bytes of a file into trees of values, by the rules of Envoy.
//!
//! Envoy reads a file whose name ends in `.yaml` or `.yml` with yaml-cpp, and other text files with the JSON parser of
//! protobuf. Equal text can have different values in both: `1.10` is a string in YAML, and a number in JSON.

mod json;
mod lenient;
mod pasted;
mod plain;
mod value;
mod yaml;

use std::collections::HashSet;
use std::path::Path;

use encoding_rs::UTF_8;

pub(crate) use self::pasted::pasted_mark;
pub(crate) use self::value::CheckedValue;
use crate::Reader;
use crate::place::Position;
pub(crate) use crate::place::Remark;
use crate::tree::{Entry, Node, Value};

/// The maximum number of values that are written in a file.
const MAX_VALUES: usize = 16_000_000;

/// The content of a file.
#[derive(Debug, Default)]
pub(crate) struct Parsed<'t> {
    pub(crate) documents: Vec<Node<'t>>,
    pub(crate) warnings: Vec<Remark>,
    /// The first scalar with a tag that has no meaning, and is dropped. It can be a text that starts with `!` and lacks quotes.
    pub(crate) unknown_tag: Option<Position>,
}

/// Parses a file and passes its content to `then`, because the content borrows from a decoded copy of the bytes.
pub(crate) fn parse<T>(
    file: &Path,
    bytes: &[u8],
    then: &mut dyn FnMut(Parsed<'_>) -> T,
) -> Result<T, Remark> {
    // A byte order mark can select UTF-16 instead.
    let (text, encoding, is_lossy) = UTF_8.decode(bytes);
    let mut then = |parsed: Parsed<'_>| {
        let mut documents = parsed.documents.iter().filter(|_| is_lossy);
        match documents.find_map(replaced_character) {
            Some(at) => Err((at, format!("must be {}", encoding.name()))),
            None => Ok(then(parsed)),
        }
    };
    let extension = file.extension().unwrap_or_default();
    let has_extension = |name| extension.eq_ignore_ascii_case(name);
    if has_extension("yaml") || has_extension("yml") {
        return lenient::parse_yaml(&text, Reader::MAX_DEPTH, &mut then)?;
    }
    let must_be_json = ["json", "jsonl", "ndjson"].into_iter().any(has_extension);
    match json::parse(&text) {
        Ok(parsed) => then(parsed),
        Err(error) if must_be_json => Err(error),
        // Standard input has no name that could show its format.
        Err(_) => lenient::parse_yaml(&text, Reader::MAX_DEPTH, &mut then)?,
    }
}

/// Parses YAML that has at most `max_depth` levels, including those of aliases. Returns `None` for a deeper text,
/// without recursing any further into it.
pub(crate) fn parse_shallow_yaml<T>(
    text: &str,
    max_depth: usize,
    then: &mut dyn FnMut(Parsed<'_>) -> T,
) -> Result<Option<T>, Remark> {
    let text = text.trim_prefix('\u{feff}');
    match lenient::parse_yaml(text, max_depth, then) {
        Err((_, reason)) if reason == too_deep() => Ok(None),
        result => result.map(Some),
    }
}

/// Finds a key or a string with bytes that were not text. Such bytes are harmless only in comments.
fn replaced_character(node: &Node<'_>) -> Option<Position> {
    let is_replaced = |text: &str| text.contains(char::REPLACEMENT_CHARACTER);
    match &node.value {
        Value::Text(text) => is_replaced(text).then_some(node.at),
        Value::List(nodes) => nodes.iter().find_map(replaced_character),
        Value::Map(entries) => entries.iter().find_map(|entry| {
            let in_key = is_replaced(&entry.key).then_some(entry.at);
            in_key.or_else(|| replaced_character(&entry.node))
        }),
        _ => None,
    }
}

/// Fails for a key that occurs twice. Envoy keeps the last value, which is rarely what the author of both meant.
fn check_keys(entries: &[Entry<'_>]) -> Result<(), Remark> {
    // Most objects are too small to be worth a hash table.
    let mut keys = HashSet::new();
    let mut numbered = entries.iter().enumerate();
    let repeated = numbered.find(|(at, entry)| match entries.len() {
        ..=16 => entries[..*at].iter().any(|other| other.key == entry.key),
        _ => !keys.insert(&entry.key),
    });
    match repeated {
        // The parser has no schema, so any key can be inside of a secret. The position identifies it.
        Some((_, entry)) => Err((entry.at, "duplicate key".to_owned())),
        None => Ok(()),
    }
}

/// Fails if a text of this many bytes passes the limit.
pub(crate) fn check_length(len: usize) -> Result<(), Remark> {
    const MAX_BYTES: usize = Reader::MAX_BYTES;
    if len > MAX_BYTES {
        let reason = format!("exceeds the limit of {MAX_BYTES} bytes");
        return Err((Position::default(), reason));
    }
    Ok(())
}

/// Fails if a value at this position would pass a limit. `depth` is the number of objects and lists around it.
fn check_limits(at: Position, depth: usize, values: usize) -> Result<(), Remark> {
    if depth > Reader::MAX_DEPTH {
        return Err((at, too_deep()));
    }
    if values > MAX_VALUES {
        Err((at, format!("exceeds the limit of {MAX_VALUES} values")))
    } else {
        Ok(())
    }
}

fn too_deep() -> String {
    let limit = Reader::MAX_DEPTH;
    format!("exceeds the limit of {limit} nested objects and lists")
}
