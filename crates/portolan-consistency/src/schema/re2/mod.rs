//! Regular expressions as RE2 reads them, and the size of the program that RE2 compiles them to.
//!
//! Envoy rejects an expression whose program is larger than a limit. The size is no simple function of the text, so this
//! module follows RE2's stages: [`parse`], the rewrites of the [`tree`], and the [`program`]. The crate `regex-syntax` provides
//! the Unicode tables, but its parser accepts other expressions than RE2's.
//! `docs/internals/design/checks.md` has the reasons and the accuracy.

mod charset;
mod class;
mod parse;
mod program;
mod start;
#[cfg(test)]
mod tests;
mod tree;

pub(super) use self::charset::Charset;
pub(super) use self::parse::{Unparsed, parse};
pub(super) use self::program::size;
pub(super) use self::start::{can_match, can_start_with};
pub(super) use self::tree::Expr;

/// The largest regular expression that your Envoys accept, in instructions of RE2's program.
///
/// It is the runtime value `re2.max_program_size.error_level`. A counted repetition multiplies the size: `/u/[a-z]+` needs 9
/// instructions, and `/u/[a-zA-Z0-9_-]{1,32}` needs 166.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegexLimit(pub(super) u32);

impl RegexLimit {
    /// 100: the limit of an Envoy whose bootstrap sets none. Use it if you do not know the bootstraps.
    pub const ENVOY_DEFAULT: Self = Self(100);

    /// 32,768: the limit in the bootstraps of [`build::bootstrap`](portolan_resources::build::bootstrap) and of the command
    /// `portolan bootstrap`.
    pub const RAISED: Self = Self(portolan_resources::internal::RAISED_REGEX_LIMIT);

    /// The limit that your own bootstrap sets.
    #[must_use]
    pub const fn new(instructions: u32) -> Self {
        Self(instructions)
    }
}
