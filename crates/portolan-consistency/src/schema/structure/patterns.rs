use super::body::{Body, Field};
use super::reporter::Reporter;
use crate::schema::RegexLimit;
use crate::schema::re2::{self, Unparsed};

pub(super) const REGEX: Field = Field("regex", 2);
pub(super) const PATH_TEMPLATE: Field = Field("path_template", 1);

/// Checks the syntax, and the size that Envoy limits.
pub(super) fn regex(matcher: Body<'_>, reporter: &mut Reporter<'_>) {
    let Some(expr) = parsed(matcher, reporter) else {
        return;
    };
    let limit = reporter.regex_limit;
    if limit.is_none() && !reporter.warns {
        return;
    }
    let RegexLimit(most) = limit.unwrap_or(RegexLimit::ENVOY_DEFAULT);
    let remedy = "use + or * instead of a counted repetition such as {1,32}, or raise \
                  re2.max_program_size.error_level in the bootstrap of the proxies";
    match re2::size(expr) {
        None => reporter.envoy("regex", "is too large for RE2", "use fewer repetitions"),
        Some(size) if size <= most as usize => {}
        Some(size) if limit.is_some() => {
            let says = format!(
                "is too large: its program has {size} instructions, and the limit is {most}"
            );
            reporter.envoy("regex", says, remedy);
        }
        Some(size) => {
            let says = format!(
                "has a program of {size} instructions, and Envoy rejects more than {most} unless its bootstrap raises the limit"
            );
            reporter.warn("regex", says, remedy);
        }
    }
}

/// Envoy does not limit the size of the expressions in `xds` matchers.
pub(super) fn unlimited_regex(matcher: Body<'_>, reporter: &mut Reporter<'_>) {
    parsed(matcher, reporter);
}

/// Checks the outline of a template such as `/orders/{id}/{rest=**}`.
pub(super) fn template(matcher: Body<'_>, reporter: &mut Reporter<'_>) {
    let template = matcher.text(PATH_TEMPLATE);
    let mut braces = template.matches(['{', '}']);
    let is_paired = braces.clone().count() % 2 == 0
        && ["{", "}"]
            .into_iter()
            .cycle()
            .zip(&mut braces)
            .all(|(a, b)| a == b);
    let says = if !template.is_empty() && !template.starts_with('/') {
        "must start with a slash"
    } else if !is_paired {
        "has a brace without its partner"
    } else {
        return;
    };
    reporter.envoy(
        PATH_TEMPLATE.0,
        says,
        "use a form such as /orders/{id}/{rest=**}",
    );
}

fn parsed(matcher: Body<'_>, reporter: &mut Reporter<'_>) -> Option<re2::Expr> {
    let parsed = re2::parse(matcher.text(REGEX));
    if let Err(Unparsed::Invalid { says, column }) = parsed {
        let says = format!("{says}, at character {column}");
        reporter.envoy("regex", says, "use the syntax of RE2");
    }
    parsed.ok()
}
