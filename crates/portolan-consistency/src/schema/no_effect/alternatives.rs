//! Finds the RBAC conditions that no request meets, but whose requests another alternative matches.
//!
//! A careful policy may deny `/admin` and also `/admin?`. Envoy compares paths without their query, so the second condition is
//! redundant. It admits nobody, and is therefore no error.

use super::fields::{path_test, permission, permissions, principal, rbac_policy, text_test};
use crate::schema::location::Location;
use crate::schema::structure::{Body, NamedField};

/// Each unmet condition is compared with at most this many alternatives.
const MAX_COMPARED: usize = 256;

/// A policy, or an `or` set, whose conditions are alternatives.
#[derive(Clone, Copy)]
pub(super) struct Alternatives<'a>(Body<'a>);

impl<'a> Alternatives<'a> {
    pub(super) fn of(message: &str, body: Body<'a>, location: &Location<'_>) -> Option<Self> {
        let is_or_set = [permission::ANY.0, principal::ANY.0].contains(&location.field.1);
        (message == rbac_policy::TYPE || is_or_set).then_some(Self(body))
    }

    /// Whether an alternative matches the requests for which `rule` was meant. `path` is the field of its path test.
    pub(super) fn cover(self, rule: Body<'_>, path: NamedField, location: &Location<'_>) -> bool {
        let Some(meant) = PathTest::of(rule, path).map(PathTest::into_requested) else {
            return false;
        };
        // The other three lists have the same field number.
        let list = if location.field.1 == rbac_policy::PRINCIPALS.0 {
            rbac_policy::PRINCIPALS
        } else {
            permissions::RULES
        };
        let others = self.0.all(list).take(MAX_COMPARED);
        others
            .filter(|other| other.as_bytes() != rule.as_bytes())
            .filter_map(|other| PathTest::of(other, path))
            .any(|other| other.covers(&meant))
    }
}

struct PathTest {
    literal: String,
    is_prefix: bool,
    ignores_case: bool,
}

impl PathTest {
    fn of(rule: Body<'_>, path: NamedField) -> Option<Self> {
        let matcher = rule.message(path)?.message(path_test::TEXT)?;
        let is_prefix = matcher.has(text_test::PREFIX);
        let field = if is_prefix {
            text_test::PREFIX
        } else {
            text_test::EXACT
        };
        let test = Self {
            literal: matcher.text(field).to_owned(),
            is_prefix,
            ignores_case: matcher.number(text_test::IGNORES_CASE) != 0,
        };
        // Without a slash, it is unknown which paths were meant.
        test.literal.starts_with('/').then_some(test)
    }

    /// The test for the same paths in the form in which Envoy sees them.
    fn into_requested(self) -> Self {
        let query = self.literal.find(['?', '#']);
        let path = &self.literal[..query.unwrap_or(self.literal.len())];
        Self {
            literal: path.replace(' ', "%20"),
            is_prefix: self.is_prefix && query.is_none(),
            ignores_case: self.ignores_case,
        }
    }

    fn covers(&self, other: &Self) -> bool {
        // A star is no wildcard, so such a test misses the paths for which it was meant.
        let has_star = self.literal.ends_with('*');
        if has_star || (other.ignores_case && !self.ignores_case) {
            false
        } else if self.is_prefix {
            other.literal.starts_with(&self.literal)
        } else {
            !other.is_prefix && self.literal == other.literal
        }
    }
}
