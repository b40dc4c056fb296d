//! Builds the tree from the events of a YAML parser.

use std::borrow::Cow;
use std::collections::HashMap;

use granit_parser::{
    ErrorKind, Event, Marker, Parser, ScalarStyle, ScanError, Span, StrInput, Tag, options,
};

use super::{Parsed, Remark, check_keys, check_limits, plain, too_deep};
use crate::Reader;
use crate::place::Position;
use crate::tree::{Entry, Node, Value};

/// More warnings than a file shows.
const MAX_WARNINGS: usize = 100;

/// The values and the text that aliases may repeat for each byte of their file. Without these limits, each of many small files
/// could cost as much as the largest one. A line of 40 bytes can still repeat a listener with 10,000 values.
const ALIASED_VALUES_PER_BYTE: usize = 256;
const ALIASED_BYTES_PER_BYTE: usize = 1024;

pub(super) enum Error {
    /// The text is not YAML.
    Syntax(ScanError),
    Content(Remark),
}

pub(super) fn parse(text: &str, max_depth: usize) -> Result<Parsed<'_>, Error> {
    // Envoy adds no line break to a block that ends the file without one.
    let options = options! { emit_comments: false, block_scalar_eof_without_line_feed: true };
    let mut builder = Builder {
        text,
        max_depth,
        events: Parser::new_from_str_with_options(text, options),
        anchors: HashMap::new(),
        nodes: Vec::new(),
        entries: Vec::new(),
        written: Size::default(),
        repeated: Size::default(),
        deepest: 0,
        warnings: Vec::new(),
        unknown_tag: None,
    };
    let mut documents = Vec::new();
    loop {
        match builder.next()? {
            (Event::StreamEnd { .. }, _) => break,
            (event, span) if event.is_node() => documents.push(builder.node(event, span, 0)?),
            _ => {}
        }
    }
    Ok(Parsed {
        documents,
        warnings: builder.warnings,
        unknown_tag: builder.unknown_tag,
    })
}

struct Builder<'t> {
    text: &'t str,
    max_depth: usize,
    events: Parser<'t, StrInput<'t>>,
    /// The anchors whose value has ended, by the parser's id.
    anchors: HashMap<usize, Anchor<'t>>,
    /// The elements of all open lists, and the entries of all open objects.
    nodes: Vec<Node<'t>>,
    entries: Vec<Entry<'t>>,
    written: Size,
    /// The size of the values of all aliases. They take no memory here, but each later step visits them.
    repeated: Size,
    /// The greatest depth in the value that is being read.
    deepest: usize,
    warnings: Vec<Remark>,
    unknown_tag: Option<Position>,
}

#[derive(Clone, Copy, Default)]
struct Size {
    values: usize,
    bytes: usize,
}

struct Anchor<'t> {
    node: Node<'t>,
    /// The text of a scalar, for an alias that is a key.
    key: Option<Cow<'t, str>>,
    size: Size,
    height: usize,
}

impl<'t> Builder<'t> {
    fn next(&mut self) -> Result<(Event<'t>, Span), Error> {
        match self.events.next_event() {
            Some(event) => event.map_err(Error::Syntax),
            None => Err(Error::Content((
                Position::default(),
                "ends within a value".to_owned(),
            ))),
        }
    }

    /// Reads the value that starts with this event. `depth` is the number of objects and lists around it.
    fn node(&mut self, event: Event<'t>, span: Span, depth: usize) -> Result<Node<'t>, Error> {
        let at = position(&span.start);
        let anchor = event.anchor_id();
        let key = anchor.and_then(|_| key_of(&event));
        let before = self.size();
        let outside = std::mem::replace(&mut self.deepest, depth);
        self.written.values += 1;
        self.check_depth(at, depth)?;
        check_limits(at, depth, self.written.values).map_err(Error::Content)?;
        let node = match event {
            Event::Alias { anchor_id: id, .. } => self.alias(id, at, depth)?,
            event => {
                let value = match event {
                    Event::Scalar {
                        value: text,
                        style,
                        tag,
                        ..
                    } => self.scalar(text, style, tag.as_deref(), &span),
                    Event::SequenceStart { .. } => self.list(depth + 1)?,
                    Event::MappingStart { .. } => self.object(depth + 1)?,
                    _ => return Err(Error::Content((at, "expected a value".to_owned()))),
                };
                Node { at, value }
            }
        };
        if let Some(id) = anchor {
            let after = self.size();
            let anchor = Anchor {
                node: node.clone(),
                key,
                size: Size {
                    values: after.values - before.values,
                    bytes: after.bytes - before.bytes,
                },
                height: self.deepest - depth,
            };
            self.anchors.insert(id, anchor);
        }
        self.deepest = self.deepest.max(outside);
        Ok(node)
    }

    fn check_depth(&self, at: Position, depth: usize) -> Result<(), Error> {
        if depth > self.max_depth {
            return Err(Error::Content((at, too_deep())));
        }
        Ok(())
    }

    fn size(&self) -> Size {
        Size {
            values: self.written.values + self.repeated.values,
            bytes: self.written.bytes + self.repeated.bytes,
        }
    }

    fn alias(&mut self, id: usize, at: Position, depth: usize) -> Result<Node<'t>, Error> {
        let len = self.text.len();
        let max_values =
            Reader::MAX_ALIASED_VALUES.min(len.saturating_mul(ALIASED_VALUES_PER_BYTE));
        let max_bytes = Reader::MAX_BYTES.min(len.saturating_mul(ALIASED_BYTES_PER_BYTE));
        let Some(anchor) = self.anchors.get(&id) else {
            let reason = "an alias cannot be a part of its own anchor";
            return Err(Error::Content((at, reason.to_owned())));
        };
        self.repeated.values += anchor.size.values;
        self.repeated.bytes += anchor.size.bytes;
        self.deepest = depth + anchor.height;
        self.check_depth(at, self.deepest)?;
        if self.repeated.values > max_values || self.repeated.bytes > max_bytes {
            let reason = format!(
                "aliases exceed the limit of {max_values} values or {max_bytes} bytes for a file of {len} bytes"
            );
            return Err(Error::Content((at, reason)));
        }
        Ok(anchor.node.clone())
    }

    fn list(&mut self, depth: usize) -> Result<Value<'t>, Error> {
        let start = self.nodes.len();
        loop {
            let node = match self.next()? {
                (Event::SequenceEnd { .. }, _) => break,
                (event, span) => self.node(event, span, depth)?,
            };
            self.nodes.push(node);
        }
        Ok(Value::List(self.nodes.drain(start..).collect()))
    }

    fn object(&mut self, depth: usize) -> Result<Value<'t>, Error> {
        let start = self.entries.len();
        loop {
            let (event, span) = self.next()?;
            let key = match &event {
                Event::MappingEnd { .. } => break,
                Event::Alias { anchor_id: id, .. } => {
                    self.anchors.get(id).and_then(|anchor| anchor.key.clone())
                }
                event => key_of(event),
            };
            let is_ignored = event.tag().is_some_and(|tag| is_tag(tag, "!ignore"));
            let at = position(&span.start);
            // An ignored entry can still have anchors.
            self.node(event, span, depth)?;
            let (event, span) = self.next()?;
            let node = self.node(event, span, depth)?;
            match key {
                _ if is_ignored => {}
                Some(key) => self.entries.push(Entry { at, key, node }),
                None => {
                    let reason = "a key cannot be an object or a list; put text such as {{ name }} in quotes";
                    return Err(Error::Content((at, reason.to_owned())));
                }
            }
        }
        check_keys(&self.entries[start..]).map_err(Error::Content)?;
        Ok(Value::Map(self.entries.drain(start..).collect()))
    }

    fn scalar(
        &mut self,
        mut text: Cow<'t, str>,
        style: ScalarStyle,
        tag: Option<&Tag>,
        span: &Span,
    ) -> Value<'t> {
        self.written.bytes += text.len();
        let is_quoted = matches!(
            style,
            ScalarStyle::SingleQuoted { .. } | ScalarStyle::DoubleQuoted { .. }
        );
        if is_quoted && text.ends_with('\n') {
            clip(text.to_mut(), span.slice(self.text).unwrap_or_default());
        }
        if matches!(style, ScalarStyle::DoubleQuoted { .. }) && !text.is_ascii() {
            let source = span.slice(self.text).unwrap_or_default();
            let has = |escape, character| source.contains(escape) && text.contains(character);
            if has("\\_", '\u{a0}') || has("\\N", '\u{85}') {
                let reason = "Envoy reads \\_ and \\N as a space, and clients receive the escaped character; write \\u00a0 or \\u0085";
                self.warn(span, reason);
            }
        }
        if tag.is_some_and(|tag| !is_known_tag(tag)) {
            self.unknown_tag
                .get_or_insert_with(|| position(&span.start));
        }
        match tag {
            None if !matches!(style, ScalarStyle::Plain { .. }) => Value::Text(text),
            None if plain::is_blank(&text) => Value::Blank,
            None if plain::is_null(&text) => Value::Null,
            None => plain::resolve(text),
            Some(tag) if is_tag(tag, "!") => Value::Text(text),
            // Each other tag makes Envoy treat the scalar as if it had no quotes.
            Some(tag) => match plain::resolve(text.clone()) {
                value @ (Value::Bool(_) | Value::Int(_)) if tag.is_yaml_core_schema_tag("str") => {
                    Value::Tagged(Box::new((text, value)))
                }
                value => value,
            },
        }
    }

    fn warn(&mut self, span: &Span, reason: &str) {
        if self.warnings.len() < MAX_WARNINGS {
            let warning = (position(&span.start), reason.to_owned());
            self.warnings.push(warning);
        }
    }
}

/// yaml-cpp clips a string in quotes like a block: of the empty lines before the closing quote it keeps one, or none if there
/// is no other text. Escaped line breaks stay.
fn clip(text: &mut String, source: &str) {
    let inner = source.trim_suffix(['\'', '"']);
    let end = &inner[inner.trim_ascii_end().len()..];
    let breaks = end.matches('\n').count().saturating_sub(1);
    let breaks = breaks.min(text.len() - text.trim_end_matches('\n').len());
    let kept = usize::from(breaks > 0 && breaks < text.len());
    text.truncate(text.len() - breaks + kept);
}

/// The text of a scalar as a key. Keys have no types, except that all forms of null are one key.
fn key_of<'t>(event: &Event<'t>) -> Option<Cow<'t, str>> {
    match event {
        Event::Scalar {
            value,
            style: ScalarStyle::Plain { .. },
            tag: None,
            ..
        } if plain::is_null(value) => Some("null".into()),
        Event::Scalar { value, .. } => Some(value.clone()),
        _ => None,
    }
}

fn is_known_tag(tag: &Tag) -> bool {
    tag.is_yaml_core_schema() || is_tag(tag, "!") || is_tag(tag, "!ignore")
}

fn is_tag(tag: &Tag, name: &str) -> bool {
    name.strip_prefix(tag.handle()) == Some(tag.suffix())
}

fn position(marker: &Marker) -> Position {
    Position::new(marker.line(), marker.col() + 1)
}

impl From<Error> for Remark {
    fn from(error: Error) -> Self {
        let error = match error {
            Error::Syntax(error) => error,
            Error::Content(remark) => return remark,
        };
        let at = position(error.marker());
        let reason = match error.kind() {
            // The parser looks ahead, and can reach its own limit first.
            ErrorKind::RecursionLimitExceeded => too_deep(),
            ErrorKind::SimpleKeyExpected => {
                "expected `key: value` with an ordinary space, or more indentation".to_owned()
            }
            ErrorKind::TabInPlainScalar => "a tab indents the next line; use spaces".to_owned(),
            ErrorKind::UnexpectedCharacter {
                character: '@' | '%' | '`',
            } => {
                format!("{}; put the text in quotes", error.info())
            }
            ErrorKind::MappingValueNotAllowed => {
                format!(
                    "{}; give the keys of an object equal indentation and a line each, and put a text with `: ` in quotes",
                    error.info()
                )
            }
            // The parser also reports these in the middle of a file.
            ErrorKind::UnexpectedEofFlowSequence
            | ErrorKind::UnexpectedEofFlowMapping
            | ErrorKind::UnexpectedEofImplicitFlowMapping
            | ErrorKind::UnexpectedEofBlockSequence
            | ErrorKind::UnexpectedEofBlockMapping => "expected a value".to_owned(),
            _ => error.info(),
        };
        (at, reason)
    }
}
