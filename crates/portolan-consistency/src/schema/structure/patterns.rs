use regex_syntax::ast::{ErrorKind, parse::Parser};

use super::body::{Body, Field};
use super::reporter::Reporter;

pub(super) const REGEX: Field = Field("regex", 2);

/// Finds faults that RE2 reports too. Envoy uses RE2, whose syntax differs in rare details.
pub(super) fn regex(matcher: Body<'_>, reporter: &mut Reporter<'_>) {
    let pattern = matcher.text(REGEX);
    let Err(error) = Parser::new().parse(pattern) else {
        return;
    };
    let says = match error.kind() {
        ErrorKind::GroupUnclosed => "has an unclosed group",
        ErrorKind::GroupUnopened => "closes a group that is not open",
        ErrorKind::RepetitionMissing => "repeats nothing",
        ErrorKind::UnsupportedLookAround => "has a look-around, which RE2 does not support",
        // RE2 does not nest classes, so that `[[a]` is valid there.
        ErrorKind::ClassUnclosed if pattern.matches('[').count() == 1 => "has an unclosed class",
        _ => return,
    };
    let column = error.span().start.column;
    reporter.envoy(
        "regex",
        format!("{says}, at character {column}"),
        "use the syntax of RE2",
    );
}
