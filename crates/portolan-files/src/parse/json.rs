//! JSON with the extensions of protobuf's parser: trailing commas, single quotes, keys without quotes, and control
//! characters in strings. No JSON library has both these and the position of each value.

use std::borrow::Cow;

use super::{Parsed, Remark, check_keys, check_limits};
use crate::place::Position;
use crate::tree::{Entry, Node, Value};

pub(super) fn parse(text: &str) -> Result<Parsed<'_>, Remark> {
    let mut parser = Parser {
        rest: text,
        line: 1,
        column: 1,
        values: 0,
        nodes: Vec::new(),
        entries: Vec::new(),
    };
    let mut parsed = Parsed::default();
    // JSON Lines, `jq` and `grpcurl` put documents in a row. Two scalars in a row are no such stream, but can be YAML.
    while let Some(first) = parser.peek() {
        if !parsed.documents.is_empty() && !matches!(first, b'{' | b'[') {
            return Err(parser.expected("the end of the file, or another object or list"));
        }
        parsed.documents.push(parser.node(0)?);
    }
    Ok(parsed)
}

struct Parser<'t> {
    rest: &'t str,
    /// The position of `rest`.
    line: usize,
    column: usize,
    values: usize,
    /// The elements of all open lists, and the entries of all open objects.
    nodes: Vec<Node<'t>>,
    entries: Vec<Entry<'t>>,
}

impl<'t> Parser<'t> {
    fn node(&mut self, depth: usize) -> Result<Node<'t>, Remark> {
        let first = self.peek();
        let at = self.position();
        self.values += 1;
        check_limits(at, depth, self.values)?;
        let value = match first {
            Some(b'{') => self.object(depth + 1)?,
            Some(b'[') => self.list(depth + 1)?,
            Some(quote @ (b'"' | b'\'')) => Value::Text(self.string(quote)?),
            _ => match self.word() {
                "null" => Value::Null,
                "true" => Value::Bool(true),
                "false" => Value::Bool(false),
                word if is_number(word) => Value::Number(word),
                "" => return Err(self.expected("a value")),
                _ => {
                    return Err((
                        at,
                        "expected a value; put text in quotes, or rename a YAML file to .yaml"
                            .to_owned(),
                    ));
                }
            },
        };
        Ok(Node { at, value })
    }

    fn list(&mut self, depth: usize) -> Result<Value<'t>, Remark> {
        let start = self.nodes.len();
        self.take(1);
        while !self.skip(b']') {
            let node = self.node(depth)?;
            self.nodes.push(node);
            if !self.skip(b',') && self.peek() != Some(b']') {
                return Err(self.expected("`,` or `]`"));
            }
        }
        Ok(Value::List(self.nodes.drain(start..).collect()))
    }

    fn object(&mut self, depth: usize) -> Result<Value<'t>, Remark> {
        let start = self.entries.len();
        self.take(1);
        while !self.skip(b'}') {
            let at = self.position();
            let key = match self.peek() {
                Some(quote @ (b'"' | b'\'')) => self.string(quote)?,
                Some(b'a'..=b'z' | b'A'..=b'Z' | b'_') => self.word().into(),
                _ => return Err(self.expected("a key or `}`")),
            };
            if !self.skip(b':') {
                return Err(self.expected("`:`"));
            }
            let node = self.node(depth)?;
            self.entries.push(Entry { at, key, node });
            if !self.skip(b',') && self.peek() != Some(b'}') {
                return Err(self.expected("`,` or `}`"));
            }
        }
        check_keys(&self.entries[start..])?;
        Ok(Value::Map(self.entries.drain(start..).collect()))
    }

    fn string(&mut self, quote: u8) -> Result<Cow<'t, str>, Remark> {
        let at = self.position();
        self.take(1);
        let mut text = Cow::Borrowed("");
        loop {
            let end = memchr::memchr2(quote, b'\\', self.rest.as_bytes());
            let end = end.ok_or_else(|| (at, "the string has no closing quote".to_owned()))?;
            text += self.take(end);
            let at = self.position();
            if self.take(1) != "\\" {
                return Ok(text);
            }
            let character = self.escaped();
            let character = character.ok_or_else(|| (at, "invalid escape".to_owned()))?;
            text.to_mut().push(character);
        }
    }

    /// The character after a backslash.
    fn escaped(&mut self) -> Option<char> {
        let letter = self.rest.chars().next()?;
        self.take(letter.len_utf8());
        Some(match letter {
            '"' | '\'' | '\\' | '/' => letter,
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'u' | 'U' => {
                let first = self.code_unit()?;
                let mut second = None;
                if (0xd800..0xdc00).contains(&first) && self.rest.starts_with("\\u") {
                    self.take(2);
                    second = self.code_unit();
                }
                let units = [first].into_iter().chain(second);
                char::decode_utf16(units).next()?.ok()?
            }
            _ => return None,
        })
    }

    fn code_unit(&mut self) -> Option<u16> {
        let digits = self.rest.get(..4).filter(|text| !text.starts_with('+'))?;
        u16::from_str_radix(self.take(digits.len()), 16).ok()
    }

    /// Takes a number, a literal, or a key without quotes.
    fn word(&mut self) -> &'t str {
        let is_part = |byte: &u8| byte.is_ascii_alphanumeric() || b"_+-.".contains(byte);
        self.take(self.rest.bytes().take_while(is_part).count())
    }

    /// Skips white space, and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        self.take(self.rest.len() - self.rest.trim_ascii_start().len());
        self.rest.bytes().next()
    }

    fn skip(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.take(usize::from(is_next));
        is_next
    }

    fn take(&mut self, len: usize) -> &'t str {
        let (taken, rest) = self.rest.split_at(len);
        self.rest = rest;
        for character in taken.chars() {
            match character {
                '\n' => (self.line, self.column) = (self.line + 1, 1),
                _ => self.column += 1,
            }
        }
        taken
    }

    fn position(&self) -> Position {
        Position::new(self.line, self.column)
    }

    fn expected(&self, what: &str) -> Remark {
        let hint = if self.rest.starts_with(['/', '#']) {
            "; JSON has no comments"
        } else if self.rest.starts_with(':') {
            "; if this is YAML, rename the file to .yaml"
        } else {
            ""
        };
        (self.position(), format!("expected {what}{hint}"))
    }
}

fn is_number(word: &str) -> bool {
    let has_start = match word.trim_prefix('-').as_bytes() {
        [b'0', b'0'..=b'9', ..] => false,
        [first, ..] => first.is_ascii_digit(),
        [] => false,
    };
    has_start && !word.ends_with('.') && word.parse().is_ok_and(f64::is_finite)
}
