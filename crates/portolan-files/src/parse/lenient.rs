//! Two forms of malformed YAML that yaml-cpp reads, and that real files therefore contain.
//!
//! The parser stops at each of them. A repair writes the same value in valid YAML, in the same line, and the parser starts again.

use std::borrow::Cow;

use granit_parser::{ErrorKind, Parser, ScanError, options};

use super::yaml::{self, Error};
use super::{Parsed, Remark};
use crate::place::Position;

/// The maximum number of bytes that are parsed again. A file that needs more gets the error of the parser.
const MAX_REPEATED_BYTES: usize = 16 * 1024 * 1024;

pub(super) fn parse_yaml<T>(
    text: &str,
    max_depth: usize,
    then: &mut dyn FnMut(Parsed<'_>) -> T,
) -> Result<T, Remark> {
    check_line_ends(text)?;
    let mut text = Cow::Borrowed(text);
    let mut repeated = 0;
    loop {
        let error = match yaml::parse(&text, max_depth) {
            Ok(parsed) => return Ok(then(parsed)),
            Err(Error::Syntax(error)) => error,
            Err(error) => return Err(error.into()),
        };
        repeated += text.len();
        let repaired = if repeated <= MAX_REPEATED_BYTES {
            Some(repair(&text, &error))
        } else {
            None
        };
        let Some(repaired) = repaired.flatten() else {
            return Err(Error::Syntax(nearest_cause(&text, error)).into());
        };
        text = Cow::Owned(repaired);
    }
}

/// A missing quote also looks like a line without indentation, and that line is nearer to the cause.
fn nearest_cause(text: &str, error: ScanError) -> ScanError {
    if !is_about_quotes(error.kind()) {
        return error;
    }
    let options = options! { emit_comments: false, strict_indentation: true };
    let strict = Parser::new_from_str_with_options(text, options).find_map(Result::err);
    let unindented = strict.filter(|strict| *strict.kind() == ErrorKind::InvalidQuotedScalarIndent);
    unindented.unwrap_or(error)
}

/// Fails for a carriage return in the middle of a line. yaml-cpp ends the line there, but goes on counting its columns, so
/// the next line has another indentation than in an editor.
fn check_line_ends(text: &str) -> Result<(), Remark> {
    if !text.contains('\r') || !text.contains('\n') {
        return Ok(());
    }
    for (line, content) in text.split('\n').enumerate() {
        if let Some((before, _)) = content.trim_end_matches('\r').split_once('\r') {
            let at = Position::new(line + 1, before.chars().count() + 1);
            return Err((
                at,
                "a carriage return in a line; use one kind of line end".to_owned(),
            ));
        }
    }
    Ok(())
}

fn repair(text: &str, error: &ScanError) -> Option<String> {
    let (before, after) = text.split_at_checked(error.marker().byte_offset()?)?;
    match error.kind() {
        // `"a"# comment`
        ErrorKind::CommentNotSeparated if before.ends_with(['"', '\'', ']', '}']) => {
            Some(format!("{before} {after}"))
        }
        // `"it\'s"`. The position is that of the opening quote.
        ErrorKind::UnknownQuotedScalarEscape => {
            let mut bytes = after.strip_prefix('"')?.bytes().enumerate();
            loop {
                match bytes.next()? {
                    (_, b'"') => return None,
                    (at, b'\\') if bytes.next()?.1 == b'\'' => {
                        return Some(format!("{before}{}{}", &after[..=at], &after[at + 2..]));
                    }
                    _ => {}
                }
            }
        }
        _ => None,
    }
}

fn is_about_quotes(kind: &ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::InvalidTrailingDoubleQuotedScalar
            | ErrorKind::InvalidTrailingSingleQuotedScalar
            | ErrorKind::UnclosedQuotedScalar
    )
}
