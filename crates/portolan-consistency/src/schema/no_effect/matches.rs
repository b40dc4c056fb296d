//! The rules for a `RouteMatch` that no request meets, in a route or in a rule of the JWT filter, and for the like tests of RBAC.

use super::fault::Fault;
use super::fields::{header_test, path_test, range, regex, route_match, text_test};
use super::value_tests::{Test, Wanted};
use crate::schema::re2::{self, Charset};
use crate::schema::structure::{Body, NamedField};

const METHODS: [&str; 9] = [
    "CONNECT", "DELETE", "GET", "HEAD", "OPTIONS", "PATCH", "POST", "PUT", "TRACE",
];

/// The search for contradictions compares each pair of a match's first conditions.
const MAX_COMPARED: usize = 64;

/// The message that has a match.
#[derive(Clone, Copy, Debug)]
pub(super) enum Owner {
    Route,
    JwtRule {
        has_requirement: bool,
        /// Whether it requires a token, and no rule for all paths does.
        is_only_guard: bool,
    },
    Rbac {
        /// Whether a request that meets the condition is refused.
        refuses: bool,
    },
}

/// A condition that requests fail.
pub(super) struct Unmet {
    /// The path to the field.
    pub(super) field: String,
    value: String,
    cause: &'static str,
    pub(super) exception: Exception,
    remedy: &'static str,
}

/// The requests that meet the condition nevertheless.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Exception {
    None,
    /// Those that a filter has rewritten.
    Rewritten,
    /// Also those of a client that sends a literal star, or a method in lower case.
    Unusual,
}

/// The first condition of a match that requests fail.
pub(super) fn unmet(conditions: Body<'_>) -> Option<Unmet> {
    let conditions = conditions.indexed();
    let mut headers = conditions.all(route_match::HEADERS).enumerate();
    unmet_path(conditions, &OF_ROUTE_MATCH)
        .or_else(|| contradiction(conditions, route_match::HEADERS, Test::of_header))
        .or_else(|| contradiction(conditions, route_match::PARAMETERS, Test::of_parameter))
        .or_else(|| {
            headers
                .find_map(|(at, test)| Some(unmet_header(test)?.inside(&format!("headers[{at}]"))))
        })
}

/// The same for a `Permission` or a `Principal` of RBAC, whose tests have these two fields.
pub(super) fn unmet_in_rbac(rule: Body<'_>, path: NamedField, header: NamedField) -> Option<Unmet> {
    if let Some(test) = rule.message(header) {
        return Some(unmet_header(test)?.inside(header.0));
    }
    let matcher = rule.message(path)?.message(path_test::TEXT)?;
    let unmet = unmet_path(matcher, &OF_STRING_MATCHER)?;
    Some(unmet.inside(path_test::TEXT.0).inside(path.0))
}

impl Unmet {
    /// Puts a step before the path.
    pub(super) fn inside(mut self, outer: &str) -> Self {
        let dot = if self.field.is_empty() { "" } else { "." };
        self.field = format!("{outer}{dot}{}", self.field);
        self
    }

    pub(super) fn fault(&self, owner: Owner) -> Fault {
        let requests = match self.exception {
            Exception::Unusual => "no ordinary request",
            Exception::None | Exception::Rewritten => "no request",
        };
        let effect = match owner {
            Owner::Route => "this route",
            Owner::JwtRule {
                has_requirement: true,
                ..
            } => "this JWT rule, and its paths are open unless another rule matches",
            Owner::JwtRule { .. } => "this JWT rule",
            Owner::Rbac { .. } => "this condition of RBAC",
        };
        let says = format!("{}, so {requests} matches {effect}", self.cause);
        let is_guard = matches!(
            owner,
            Owner::JwtRule {
                is_only_guard: true,
                ..
            } | Owner::Rbac { refuses: true }
        );
        // A careful rule can refuse an unusual request on purpose, such as one for `/logs-*`. A star as a whole segment is a wildcard.
        let is_mistake = self.exception != Exception::Unusual || self.value.ends_with("/*");
        let fault = Fault::new(says, self.remedy).with_value(&self.value);
        fault.admitting_if(is_guard && is_mistake)
    }
}

/// Whether an expression matches no text that starts with a slash.
pub(super) fn regex_fits_no_path(pattern: &str) -> bool {
    let parsed = re2::parse(pattern, Charset::Latin1);
    parsed.is_ok_and(|expr| !re2::can_start_with(&expr, '/', &[]))
}

/// The characters of RFC 9110's `token`, which the name of a header is.
pub(super) fn is_token(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    name.bytes().all(is_allowed)
}

/// The quotable part of an invalid name of a header. A name with a colon can be a whole line, whose value is a credential.
pub(super) fn without_value(name: &str) -> &str {
    name.split_inclusive(':').next().unwrap_or_default()
}

/// The reasons why no path fits a literal or an expression.
#[derive(Clone, Copy)]
enum PathFlaw {
    NoSlash,
    Query,
    Space,
    Star,
}

/// The fields of a message that test a path.
struct PathFields {
    regex: NamedField,
    prefix: NamedField,
    other_literals: &'static [NamedField],
    /// The literals that need not start at the start of the path.
    inner_literals: &'static [NamedField],
}

const OF_ROUTE_MATCH: PathFields = PathFields {
    regex: route_match::REGEX,
    prefix: route_match::PREFIX,
    other_literals: &[route_match::PATH, route_match::SEGMENTS],
    inner_literals: &[],
};

const OF_STRING_MATCHER: PathFields = PathFields {
    regex: text_test::REGEX,
    prefix: text_test::PREFIX,
    other_literals: &[text_test::EXACT],
    inner_literals: &[text_test::SUFFIX, text_test::CONTAINS],
};

fn unmet_path(conditions: Body<'_>, fields: &PathFields) -> Option<Unmet> {
    let has_query = |field: &&NamedField| conditions.text(**field).contains(['?', '#']);
    let (field, text, flaw) = if let Some(matcher) = conditions.message(fields.regex) {
        let pattern = matcher.text(regex::PATTERN);
        (fields.regex, pattern, flaw_of_regex(pattern)?)
    } else if let Some(field) = fields.inner_literals.iter().find(has_query) {
        (*field, conditions.text(*field), PathFlaw::Query)
    } else {
        // The empty prefix matches all paths.
        let field = if conditions.text(fields.prefix).is_empty() {
            *fields
                .other_literals
                .iter()
                .find(|field| conditions.has(**field))?
        } else {
            fields.prefix
        };
        let text = conditions.text(field);
        (field, text, flaw_of_literal(text)?)
    };
    let (cause, exception, remedy) = match flaw {
        PathFlaw::NoSlash => (
            "does not start with a slash",
            Exception::Rewritten,
            "start it with /; the prefix / matches all paths, and an expression must match the whole path",
        ),
        PathFlaw::Query => (
            "needs a ? or a #, but Envoy compares the path without its query and fragment",
            Exception::None,
            "remove the query or the fragment, and in a route test the query with query_parameters, as with_query does",
        ),
        PathFlaw::Space => (
            "needs a space, which clients escape",
            Exception::Rewritten,
            "remove the space, or write %20",
        ),
        PathFlaw::Star => (
            "ends with a *, which is no wildcard here",
            Exception::Unusual,
            "use a prefix without the *",
        ),
    };
    // A query can have a credential.
    let is_quotable = !matches!(flaw, PathFlaw::Query);
    Some(Unmet {
        field: field.0.to_owned(),
        value: if is_quotable { text } else { "" }.to_owned(),
        cause,
        exception,
        remedy,
    })
}

fn flaw_of_literal(text: &str) -> Option<PathFlaw> {
    if text.contains(['?', '#']) {
        Some(PathFlaw::Query)
    } else if !text.starts_with('/') {
        Some(PathFlaw::NoSlash)
    } else if text.contains(' ') {
        Some(PathFlaw::Space)
    } else if text.ends_with('*') {
        Some(PathFlaw::Star)
    } else {
        None
    }
}

/// Finds the cause by elimination: it allows more characters until some path fits. `None` also for an expression that does not parse.
fn flaw_of_regex(pattern: &str) -> Option<PathFlaw> {
    let expr = re2::parse(pattern, Charset::Latin1).ok()?;
    let fits_without = |absent: &[char]| re2::can_start_with(&expr, '/', absent);
    // A class such as `\p{Han}` is empty in Latin-1, and then none of these causes would be right.
    if fits_without(&['?', '#', ' ']) || !re2::can_match(&expr) {
        None
    } else if !fits_without(&[]) {
        Some(PathFlaw::NoSlash)
    } else if !fits_without(&['?', '#']) {
        Some(PathFlaw::Query)
    } else {
        Some(PathFlaw::Space)
    }
}

/// An inverted test of such a header or value passes, so the route still gets requests.
fn unmet_header(config: Body<'_>) -> Option<Unmet> {
    let test = Test::of_header(config);
    let is_inverted = config.number(header_test::INVERT) != 0;
    if let Some(bounds) = config.message(header_test::RANGE)
        && bounds.number(range::START) as i64 >= bounds.number(range::END) as i64
        && !is_inverted
    {
        return Some(Unmet {
            field: header_test::RANGE.0.to_owned(),
            value: String::new(),
            cause: "is empty",
            exception: Exception::None,
            remedy: "set an end above the start; the range excludes its end",
        });
    }
    // A pseudo-header such as `:method` is no token, but requests have it.
    if test.needs_presence() && !test.name.starts_with(':') && !is_token(test.name) {
        return Some(Unmet {
            field: header_test::NAME.0.to_owned(),
            value: without_value(test.name).to_owned(),
            cause: "is no valid name of a header",
            exception: Exception::Rewritten,
            remedy: "remove spaces, colons and other separators from the name",
        });
    }
    let Wanted::Text(literal) = test.wanted else {
        return None;
    };
    if test.name != ":method" {
        return None;
    }
    let has_other_case =
        |method: &&str| *method != literal.text && method.eq_ignore_ascii_case(literal.text);
    let (cause, remedy) = if literal.text.contains([',', '|', ' ']) {
        (
            "is compared as one method",
            "use a safe_regex such as GET|POST",
        )
    } else if !literal.ignores_case && METHODS.iter().any(has_other_case) {
        (
            "clients send this method in upper case",
            "write the method in upper case",
        )
    } else {
        return None;
    };
    Some(Unmet {
        field: String::new(),
        value: literal.text.to_owned(),
        cause,
        exception: Exception::Unusual,
        remedy,
    })
}

/// The finding quotes no value, because a tested value can be a credential.
fn contradiction<'a>(
    conditions: Body<'a>,
    list: NamedField,
    read: fn(Body<'a>) -> Test<'a>,
) -> Option<Unmet> {
    // Most matches have at most one condition of a kind, and need no list.
    conditions.all(list).nth(1)?;
    let tests = Vec::from_iter(conditions.all(list).take(MAX_COMPARED).map(read));
    let contradicts_earlier = |at: &usize| {
        tests[..*at]
            .iter()
            .any(|earlier| earlier.excludes(&tests[*at]))
    };
    let at = (1..tests.len()).find(contradicts_earlier)?;
    Some(Unmet {
        field: format!("{}[{at}]", list.0),
        value: tests[at].name.to_owned(),
        cause: "contradicts an earlier condition for this name, and all conditions must hold",
        exception: Exception::None,
        remedy: "to accept one of several values, use one condition with a safe_regex such as GET|POST, or one match for each value",
    })
}
