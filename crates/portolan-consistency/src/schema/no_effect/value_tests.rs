//! Reads the tests of headers and query parameters in a `RouteMatch`, and finds the pairs that exclude each other.

use super::fields::{header_test, parameter_test, text_test};
use crate::schema::structure::{Body, NamedField};

/// The members of a `HeaderMatcher`'s oneof, except `present_match`.
pub(super) const VALUE_TESTS: [NamedField; 7] = [
    header_test::TEXT,
    header_test::EXACT,
    header_test::PREFIX,
    header_test::SUFFIX,
    header_test::CONTAINS,
    header_test::REGEX,
    header_test::RANGE,
];

/// A condition for a header or a query parameter.
pub(super) struct Test<'a> {
    pub(super) name: &'a str,
    is_header: bool,
    pub(super) wanted: Wanted<'a>,
}

#[derive(Clone, Copy)]
pub(super) enum Wanted<'a> {
    Absence,
    /// The rules do not read any further test of the value.
    Presence,
    Text(Literal<'a>),
    /// The test is inverted, or can pass without the header.
    Unknown,
}

#[derive(Clone, Copy)]
pub(super) struct Literal<'a> {
    pub(super) text: &'a str,
    anchor: Anchor,
    pub(super) ignores_case: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Anchor {
    Whole,
    Start,
    End,
    Anywhere,
}

impl<'a> Test<'a> {
    pub(super) fn of_header(config: Body<'a>) -> Self {
        let config = config.indexed();
        let is_inverted = config.number(header_test::INVERT) != 0;
        let tests_value = VALUE_TESTS.into_iter().any(|field| config.has(field));
        let wanted =
            if config.number(header_test::MISSING_IS_EMPTY) != 0 || (tests_value && is_inverted) {
                Wanted::Unknown
            } else if let Some(matcher) = config.message(header_test::TEXT) {
                Wanted::of_matcher(matcher)
            } else if tests_value {
                let fields = [
                    header_test::EXACT,
                    header_test::PREFIX,
                    header_test::SUFFIX,
                    header_test::CONTAINS,
                ];
                match Wanted::of_literal(config, fields, false) {
                    // An empty `exact_match` accepts each value.
                    Wanted::Text(literal) if literal.text.is_empty() => Wanted::Presence,
                    wanted => wanted,
                }
            } else if is_explicit_false(config, header_test::PRESENT) == is_inverted {
                Wanted::Presence
            } else {
                Wanted::Absence
            };
        Self {
            name: config.text(header_test::NAME),
            is_header: true,
            wanted,
        }
    }

    pub(super) fn of_parameter(config: Body<'a>) -> Self {
        let wanted = match config.message(parameter_test::TEXT) {
            Some(matcher) => Wanted::of_matcher(matcher),
            None if is_explicit_false(config, parameter_test::PRESENT) => Wanted::Absence,
            None => Wanted::Presence,
        };
        Self {
            name: config.text(parameter_test::NAME),
            is_header: false,
            wanted,
        }
    }

    pub(super) fn needs_presence(&self) -> bool {
        matches!(self.wanted, Wanted::Presence | Wanted::Text(_))
    }

    /// Whether no request passes both tests.
    pub(super) fn excludes(&self, other: &Self) -> bool {
        let has_same_name = self.name == other.name
            || (self.is_header && self.name.eq_ignore_ascii_case(other.name));
        // A request can repeat an ordinary header. Envoy tests only the first value of a parameter.
        let has_one_value = !self.is_header || self.name.starts_with(':');
        match (self.wanted, other.wanted) {
            _ if !has_same_name => false,
            (Wanted::Absence, _) => other.needs_presence(),
            (_, Wanted::Absence) => self.needs_presence(),
            (Wanted::Text(one), Wanted::Text(two)) => {
                has_one_value && (one.excludes(two) || two.excludes(one))
            }
            _ => false,
        }
    }
}

impl<'a> Wanted<'a> {
    /// Reads a `StringMatcher`.
    fn of_matcher(matcher: Body<'a>) -> Self {
        let fields = [
            text_test::EXACT,
            text_test::PREFIX,
            text_test::SUFFIX,
            text_test::CONTAINS,
        ];
        Self::of_literal(
            matcher,
            fields,
            matcher.number(text_test::IGNORES_CASE) != 0,
        )
    }

    /// `fields` are those for the whole value, its start, its end, and any part.
    fn of_literal(message: Body<'a>, fields: [NamedField; 4], ignores_case: bool) -> Self {
        let anchors = [Anchor::Whole, Anchor::Start, Anchor::End, Anchor::Anywhere];
        let mut pairs = fields.into_iter().zip(anchors);
        let Some((field, anchor)) = pairs.find(|(field, _)| message.has(*field)) else {
            return Self::Presence;
        };
        Self::Text(Literal {
            text: message.text(field),
            anchor,
            ignores_case,
        })
    }
}

impl Literal<'_> {
    /// Whether this test has only one value, and `other` rejects it.
    fn excludes(self, other: Self) -> bool {
        if self.anchor != Anchor::Whole {
            return false;
        }
        let mut value = self.text.to_owned();
        let mut part = other.text.to_owned();
        if self.ignores_case || other.ignores_case {
            value.make_ascii_lowercase();
            part.make_ascii_lowercase();
        }
        match other.anchor {
            Anchor::Whole => value != part,
            Anchor::Start => !value.starts_with(&part),
            Anchor::End => !value.ends_with(&part),
            Anchor::Anywhere => !value.contains(&part),
        }
    }
}

fn is_explicit_false(message: Body<'_>, member_of_oneof: NamedField) -> bool {
    message.has(member_of_oneof) && message.number(member_of_oneof) == 0
}
