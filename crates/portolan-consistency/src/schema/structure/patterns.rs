use super::body::{Body, NamedField};
use super::reporter::Reporter;
use crate::schema::RegexLimit;
use crate::schema::re2::{self, Charset, Unparsed};
use crate::way_out::{FEWER_REPETITIONS, SHRINK_REGEX};

pub(super) const REGEX: NamedField = NamedField("regex", 2);

/// UTF-8 makes a program at most this many times larger, unless it has a Unicode class.
const MAX_GROWTH: usize = 8;

/// Checks the syntax, and the size that Envoy limits. An error needs both charsets to fail, since the version decides between them.
pub(super) fn regex(matcher: Body<'_>, reporter: &mut Reporter<'_>) {
    let Some(expr) = parsed(matcher, reporter) else {
        return;
    };
    let limit = reporter.regex_limit;
    if limit.is_none() && !reporter.warns {
        return;
    }
    let most = limit.unwrap_or(RegexLimit::ENVOY_DEFAULT).0 as usize;
    let pattern = matcher.text(REGEX);
    match re2::size(expr, Charset::Latin1) {
        None => reporter.envoy("regex", "is too large for RE2", FEWER_REPETITIONS),
        // The limit is a setting of Envoy.
        Some(_) if !reporter.is_for_envoy => {}
        Some(size) if size > most && limit.is_some() => {
            let says = format!(
                "is too large: its program has {size} instructions, and the limit is {most}"
            );
            reporter.envoy("regex", says, SHRINK_REGEX);
        }
        Some(size) if size > most => {
            let says = format!(
                "has a program of {size} instructions, and Envoy rejects more than {most} unless its bootstrap raises the limit"
            );
            reporter.warn("regex", says, SHRINK_REGEX);
        }
        Some(_) if !reporter.warns => {}
        Some(size)
            if size * MAX_GROWTH <= most
                && !pattern.contains(r"\p")
                && !pattern.contains(r"\P") => {}
        Some(_) => {
            let older = re2::parse(pattern, Charset::Utf8).ok();
            let size = older.and_then(|expr| re2::size(expr, Charset::Utf8));
            if let Some(size) = size.filter(|size| *size > most) {
                let says = format!(
                    "fits Envoy 1.40, but older Envoys that match UTF-8 need {size} instructions, and reject more than {most} \
                     unless their bootstrap raises the limit"
                );
                reporter.warn("regex", says, SHRINK_REGEX);
            }
        }
    }
}

/// Envoy does not limit the size of the expressions in `xds` matchers.
pub(super) fn unlimited_regex(matcher: Body<'_>, reporter: &mut Reporter<'_>) {
    parsed(matcher, reporter);
}

/// The expression as Envoy 1.40 reads it.
fn parsed(matcher: Body<'_>, reporter: &mut Reporter<'_>) -> Option<re2::Expr> {
    let pattern = matcher.text(REGEX);
    let parsed = re2::parse(pattern, Charset::Latin1);
    if let Err(Unparsed::Invalid { says, .. }) = parsed {
        match re2::parse(pattern, Charset::Utf8) {
            Err(Unparsed::Invalid { says, column }) => {
                let says = format!("{says}, at character {column}");
                reporter.envoy("regex", says, "use the syntax of RE2");
            }
            _ => {
                let says = format!("{says}, for Envoy 1.40, which matches single bytes");
                reporter.warn("regex", says, "write a character beyond ASCII as its bytes");
            }
        }
    }
    parsed.ok()
}
