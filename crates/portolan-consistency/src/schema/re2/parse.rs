//! The syntax of RE2: <https://github.com/google/re2/wiki/Syntax>.
//!
//! The parser must reject only what RE2 rejects, because `Invalid` denies a snapshot. Beyond its own limits it gives no verdict.

use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};

use super::tree::{Assertion, Bounds, Expr};
use super::{Charset, class};

/// RE2's limit for a counted repetition, and for the product of nested ones.
const MAX_COPIES: u32 = 1_000;

/// The limits of this parser, for the stack and for the time and memory that classes take.
const MAX_NESTING: usize = 50;
const MAX_CLASS_WORK: usize = 500_000;

/// The work of adding the other case to a class with more than ASCII.
const FOLDING_WORK: usize = 3_000;

#[derive(Debug, PartialEq, Eq)]
pub(in crate::schema) enum Unparsed {
    /// RE2 rejects the expression. `column` counts characters from 1.
    Invalid { says: &'static str, column: usize },
    /// The expression exceeds a limit of this parser. RE2 may accept it.
    TooComplex,
}

pub(in crate::schema) fn parse(pattern: &str, charset: Charset) -> Result<Expr, Unparsed> {
    let bytes: String;
    let pattern = match charset {
        Charset::Latin1 if !pattern.is_ascii() => {
            bytes = pattern.bytes().map(char::from).collect();
            &bytes
        }
        _ => pattern,
    };
    let mut parser = Parser {
        pattern,
        rest: pattern,
        charset,
        flags: Flags::default(),
        class_work: 0,
    };
    let expr = parser.alternatives(0)?;
    match parser.rest {
        "" => Ok(expr),
        rest => Err(parser.invalid(rest, "closes a group that is not open")),
    }
}

#[derive(Clone, Copy, Default)]
struct Flags {
    /// The flag `i`: letters match in both cases.
    folds: bool,
    is_multi_line: bool,
    dot_matches_newline: bool,
    is_lazy: bool,
}

struct Parser<'a> {
    pattern: &'a str,
    rest: &'a str,
    charset: Charset,
    flags: Flags,
    class_work: usize,
}

impl<'a> Parser<'a> {
    /// Parses up to the end, or up to the `)` of the enclosing group.
    fn alternatives(&mut self, depth: usize) -> Result<Expr, Unparsed> {
        let first = self.sequence(depth)?;
        if !self.rest.starts_with('|') {
            return Ok(first);
        }
        let mut branches = vec![first];
        while self.eat("|") {
            branches.push(self.sequence(depth)?);
        }
        Ok(Expr::alternate(branches))
    }

    fn sequence(&mut self, depth: usize) -> Result<Expr, Unparsed> {
        let mut parts = Vec::new();
        // The number of repetitions of the last part. Several need a token between them that adds no part, as in `a*(?i)+`.
        let mut repeats = 0;
        let mut follows_repeat = false;
        while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
            let start = self.rest;
            let Some(bounds) = self.bounds() else {
                let before = parts.len();
                self.atom(depth, &mut parts)?;
                repeats = if parts.len() == before { repeats } else { 0 };
                follows_repeat = false;
                continue;
            };
            let invalid = |says| Err(self.invalid(start, says));
            let Some(last) = parts.pop() else {
                return invalid("repeats nothing");
            };
            if follows_repeat {
                return invalid("repeats a repetition, which RE2 does not support");
            }
            if bounds.max.is_some_and(|max| max < bounds.min) {
                return invalid("has a repetition whose maximum is below its minimum");
            }
            if repeats > 1 {
                return Err(Unparsed::TooComplex);
            }
            // The limit applies to the repetition as it is written, before `Expr::repeat` rewrites it.
            let written = Expr::Repeat(Box::new(last), bounds);
            let is_counted = bounds.max.unwrap_or(bounds.min) > 1;
            if is_counted && written.copies() > MAX_COPIES {
                return invalid("repeats something more than 1000 times");
            }
            if let Expr::Repeat(last, _) = written {
                parts.push(last.repeat(bounds));
            }
            repeats += 1;
            follows_repeat = true;
        }
        Ok(Expr::concat(parts))
    }

    /// Parses a repetition. A brace that starts none is a literal.
    fn bounds(&mut self) -> Option<Bounds> {
        let (min, max, rest) = match self.rest.split_at_checked(1)? {
            ("*", rest) => (0, None, rest),
            ("+", rest) => (1, None, rest),
            ("?", rest) => (0, Some(1), rest),
            ("{", rest) => {
                let (min, rest) = count(rest)?;
                let (max, rest) = match rest.strip_prefix(',') {
                    None => (Some(min), rest),
                    Some(rest) if rest.starts_with('}') => (None, rest),
                    Some(rest) => count(rest).map(|(max, rest)| (Some(max), rest))?,
                };
                (min, max, rest.strip_prefix('}')?)
            }
            _ => return None,
        };
        self.rest = rest;
        let is_lazy = self.eat("?") != self.flags.is_lazy;
        Some(Bounds { min, max, is_lazy })
    }

    /// Parses one element. Flags add nothing to `parts`, and a quotation adds each of its characters.
    fn atom(&mut self, depth: usize, parts: &mut Vec<Expr>) -> Result<(), Unparsed> {
        let start = self.rest;
        if self.eat(r"\Q") {
            let (quoted, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
            self.rest = rest;
            parts.extend(quoted.chars().map(|char| self.literal(char)));
            return Ok(());
        }
        if let Some(class) = self.named_class()? {
            parts.push(Expr::class(class, self.flags.folds));
            return Ok(());
        }
        let is_multi_line = self.flags.is_multi_line;
        let part = match self.next() {
            Some('(') => return self.group(start, depth).map(|group| parts.extend(group)),
            Some('[') => Expr::class(self.class(start)?, self.flags.folds),
            Some('.') => {
                let mut class = ClassUnicode::empty();
                if !self.flags.dot_matches_newline {
                    class.push(ClassUnicodeRange::new('\n', '\n'));
                }
                class.negate();
                Expr::Class(self.limited(class))
            }
            Some('^') if is_multi_line => Expr::Assert(Assertion::BeginLine),
            Some('$') if is_multi_line => Expr::Assert(Assertion::EndLine),
            Some('^') => Expr::Assert(Assertion::BeginText),
            Some('$') => Expr::Assert(Assertion::EndText),
            Some('\\') if self.eat("A") => Expr::Assert(Assertion::BeginText),
            Some('\\') if self.eat("z") => Expr::Assert(Assertion::EndText),
            Some('\\') if self.eat("b") => Expr::Assert(Assertion::Boundary),
            Some('\\') if self.eat("B") => Expr::Assert(Assertion::NoBoundary),
            Some('\\') if self.eat("C") => Expr::AnyByte,
            Some('\\') => self.escape(start).map(|char| self.literal(char))?,
            Some(char) => self.literal(char),
            None => Expr::Empty,
        };
        parts.push(part);
        Ok(())
    }

    fn literal(&self, char: char) -> Expr {
        if !self.flags.folds {
            return Expr::Literal { char, folds: false };
        }
        let mut class = ClassUnicode::new([ClassUnicodeRange::new(char, char)]);
        self.fold(&mut class);
        Expr::class(class, true)
    }

    /// Adds the other case of each letter. In Latin-1, only ASCII letters have one.
    fn fold(&self, class: &mut ClassUnicode) {
        if self.charset == Charset::Utf8 {
            return class.case_fold_simple();
        }
        let letters = (b'A'..=b'Z').map(|upper| [upper, upper + 32].map(char::from));
        let has = |char: &char| {
            class
                .iter()
                .any(|range| (range.start()..=range.end()).contains(char))
        };
        let cases = letters.filter(|cases| cases.iter().any(has)).flatten();
        let cases = ClassUnicode::new(cases.map(|char| ClassUnicodeRange::new(char, char)));
        class.union(&cases);
    }

    fn last_character(&self) -> char {
        match self.charset {
            Charset::Latin1 => '\u{ff}',
            Charset::Utf8 => char::MAX,
        }
    }

    fn limited(&self, mut class: ClassUnicode) -> ClassUnicode {
        let last = self.last_character();
        if class
            .ranges()
            .last()
            .is_some_and(|range| range.end() > last)
        {
            class.intersect(&ClassUnicode::new([ClassUnicodeRange::new('\0', last)]));
        }
        class
    }

    /// Parses a group after its `(`. Returns `None` for flags without a body, which apply to the rest of the enclosing group.
    fn group(&mut self, start: &'a str, depth: usize) -> Result<Option<Expr>, Unparsed> {
        if depth >= MAX_NESTING {
            return Err(Unparsed::TooComplex);
        }
        let outer = self.flags;
        let mut captures = true;
        if ["?=", "?!", "?<=", "?<!"]
            .iter()
            .any(|prefix| self.rest.starts_with(prefix))
        {
            return Err(self.invalid(start, "has a look-around, which RE2 does not support"));
        } else if self.eat("?P<") || self.eat("?<") {
            let (name, rest) = self.rest.split_once('>').unwrap_or_default();
            let is_allowed =
                |char: char| !char.is_ascii() || char.is_ascii_alphanumeric() || char == '_';
            if name.is_empty() || !name.chars().all(is_allowed) {
                return Err(self.invalid(start, "has a group with an invalid name"));
            }
            self.rest = rest;
        } else if self.eat("?") {
            captures = false;
            if self.flags_up_to(start)? == ')' {
                return Ok(None);
            }
        }
        let body = self.alternatives(depth + 1)?;
        self.flags = outer;
        match (self.eat(")"), captures) {
            (false, _) => Err(self.invalid(start, "has an unclosed group")),
            (true, true) => Ok(Some(Expr::Capture(Box::new(body)))),
            (true, false) => Ok(Some(body)),
        }
    }

    /// Applies flags such as `i-s`. Returns the `:` or `)` behind them.
    fn flags_up_to(&mut self, start: &'a str) -> Result<char, Unparsed> {
        // A `-` clears the flags behind it. It can occur once, and needs at least one flag.
        let (mut is_set, mut needs_flag) = (true, false);
        loop {
            let flag = match self.next() {
                Some('i') => &mut self.flags.folds,
                Some('m') => &mut self.flags.is_multi_line,
                Some('s') => &mut self.flags.dot_matches_newline,
                Some('U') => &mut self.flags.is_lazy,
                Some('-') if is_set => {
                    (is_set, needs_flag) = (false, true);
                    continue;
                }
                Some(end @ (':' | ')')) if !needs_flag => return Ok(end),
                _ => {
                    let says = "has a flag or a kind of group that RE2 does not support";
                    return Err(self.invalid(start, says));
                }
            };
            (*flag, needs_flag) = (is_set, false);
        }
    }

    /// Parses a class after its `[`. Classes do not nest, and a `]` at the start is a literal.
    fn class(&mut self, start: &'a str) -> Result<ClassUnicode, Unparsed> {
        let is_negated = self.eat("^");
        let (mut ranges, mut is_first) = (Vec::new(), true);
        while std::mem::take(&mut is_first) || !self.eat("]") {
            let item = self.rest;
            let named = match self.posix_class()? {
                Some(class) => Some(class),
                None => self.named_class()?,
            };
            if let Some(class) = named {
                ranges.extend(class.ranges());
                continue;
            }
            let low = self.class_character(start)?;
            let is_range = !self.rest.starts_with("-]") && self.eat("-");
            let high = if is_range {
                self.class_character(start)?
            } else {
                low
            };
            if high < low {
                return Err(self.invalid(item, "has a range that ends before its start"));
            }
            ranges.push(ClassUnicodeRange::new(low, high));
        }
        self.finish(ClassUnicode::new(ranges), is_negated)
    }

    fn class_character(&mut self, class: &'a str) -> Result<char, Unparsed> {
        let start = self.rest;
        match self.next() {
            Some('\\') => self.escape(start),
            Some(char) => Ok(char),
            None => Err(self.invalid(class, "has an unclosed class")),
        }
    }

    fn posix_class(&mut self) -> Result<Option<ClassUnicode>, Unparsed> {
        let Some(inner) = self.rest.strip_prefix("[:") else {
            return Ok(None);
        };
        let Some((name, rest)) = inner.split_once(":]") else {
            // The failed search has read the rest of the pattern, and each further `[:` would repeat it.
            return self.charge(inner.len()).map(|()| None);
        };
        let positive = name.strip_prefix('^');
        let class = class::posix(positive.unwrap_or(name));
        let class = class.ok_or_else(|| self.invalid(self.rest, "has an unknown class"))?;
        self.rest = rest;
        self.finish(class, positive.is_some()).map(Some)
    }

    /// Parses an escape such as `\d` or `\p{Greek}`.
    fn named_class(&mut self) -> Result<Option<ClassUnicode>, Unparsed> {
        let start = self.rest;
        let mut chars = start.strip_prefix('\\').unwrap_or_default().chars();
        let Some(letter) = chars.next() else {
            return Ok(None);
        };
        if let Some(class) = class::perl(letter) {
            self.rest = chars.as_str();
            return self.finish(class, letter.is_ascii_uppercase()).map(Some);
        }
        if !matches!(letter, 'p' | 'P') {
            return Ok(None);
        }
        let (name, rest) = match chars.as_str().strip_prefix('{') {
            Some(inner) => inner.split_once('}'),
            None => chars.as_str().split_at_checked(1),
        }
        .unwrap_or_default();
        let positive = name.strip_prefix('^');
        let class = class::unicode(positive.unwrap_or(name));
        let class = class.ok_or_else(|| self.invalid(start, "has an unknown Unicode class"))?;
        self.rest = rest;
        self.finish(class, positive.is_some() != (letter == 'P'))
            .map(Some)
    }

    fn finish(
        &mut self,
        mut class: ClassUnicode,
        is_negated: bool,
    ) -> Result<ClassUnicode, Unparsed> {
        if self.flags.folds {
            self.charge(if class.is_ascii() { 0 } else { FOLDING_WORK })?;
            self.fold(&mut class);
        }
        if is_negated {
            class.negate();
        }
        self.charge(class.ranges().len())
            .map(|()| self.limited(class))
    }

    fn charge(&mut self, work: usize) -> Result<(), Unparsed> {
        self.class_work += work;
        if self.class_work > MAX_CLASS_WORK {
            return Err(Unparsed::TooComplex);
        }
        Ok(())
    }

    /// Parses the escape of one character, after its backslash.
    fn escape(&mut self, start: &'a str) -> Result<char, Unparsed> {
        let is_octal = |rest: &str| rest.starts_with(|char: char| char.is_digit(8));
        let code = match self.next() {
            None => return Err(self.invalid(start, "ends with a backslash")),
            // `\1` to `\7` alone are back references. With a further digit they start an octal code of up to three digits.
            Some(first @ '0'..='7') if first == '0' || is_octal(self.rest) => {
                let more = self
                    .rest
                    .chars()
                    .take(2)
                    .take_while(|char| char.is_digit(8));
                let len = more.count();
                self.rest = &self.rest[len..];
                u32::from_str_radix(&start[1..2 + len], 8).ok()
            }
            Some('1'..='9') => {
                let says = "has a back reference, which RE2 does not support";
                return Err(self.invalid(start, says));
            }
            Some('x') => {
                let (digits, rest) = match self.rest.strip_prefix('{') {
                    Some(inner) => inner.split_once('}'),
                    None => self.rest.split_at_checked(2),
                }
                .unwrap_or_default();
                self.rest = rest;
                let code = u32::from_str_radix(digits, 16).ok();
                code.filter(|code| {
                    *code <= self.last_character().into() && !digits.starts_with('+')
                })
            }
            Some(char) if char.is_ascii() && !char.is_ascii_alphanumeric() => Some(char.into()),
            // These are the control characters 7 and 9 to 13.
            Some(letter) => "a.tnvfr".find(letter).map(|at| 7 + at as u32),
        };
        let code =
            code.ok_or_else(|| self.invalid(start, "has an escape that RE2 does not know"))?;
        Ok(char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER))
    }

    fn next(&mut self) -> Option<char> {
        let mut chars = self.rest.chars();
        let next = chars.next();
        self.rest = chars.as_str();
        next
    }

    fn eat(&mut self, text: &str) -> bool {
        let rest = self.rest.strip_prefix(text);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    /// An error at the start of `place`, which is a suffix of the pattern.
    fn invalid(&self, place: &str, says: &'static str) -> Unparsed {
        let before = &self.pattern[..self.pattern.len() - place.len()];
        let column = before.chars().count() + 1;
        Unparsed::Invalid { says, column }
    }
}

/// A number of repetitions, and the text behind it. RE2 reads neither leading zeros nor more than nine digits as a number.
fn count(text: &str) -> Option<(u32, &str)> {
    let len = text.bytes().take(10).take_while(u8::is_ascii_digit).count();
    let (digits, rest) = text.split_at(len);
    let is_number = len < 10 && (len == 1 || !digits.starts_with('0'));
    if !is_number {
        return None;
    }
    Some((digits.parse().ok()?, rest))
}
