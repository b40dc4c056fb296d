//! The path of the first error in a patch, such as `filter_chains[0].filters[1].typed_config.idle_timeout`.
//!
//! Each level adds its step when it ends, and only if the error arose in it. So a valid patch builds no path.

use std::fmt;

use portolan_core::internal::REDACTED;
use portolan_core::internal::text::abbreviate;

use crate::encode::Encoder;

/// The length to which the key of a map is cut, in characters.
const MAX_KEY: usize = 100;

/// The steps, innermost first.
#[derive(Default)]
pub(crate) struct ErrorPath(Vec<String>);

#[derive(Clone, Copy)]
pub(in crate::encode) enum Step<'a> {
    Field(&'a str),
    Index(usize),
    Key(&'a str),
}

/// The state at the start of a level.
#[derive(Clone, Copy)]
pub(in crate::encode) struct Mark {
    is_valid_patch: bool,
}

impl Encoder<'_> {
    pub(in crate::encode) fn mark_path(&self) -> Mark {
        Mark {
            is_valid_patch: self.is_patch() && self.problems.errors.is_empty(),
        }
    }

    /// Ends the level that began with `mark`.
    pub(in crate::encode) fn note_step(&mut self, mark: Mark, step: Step<'_>) {
        if !mark.is_valid_patch || self.problems.errors.is_empty() {
            return;
        }
        let step = match step {
            Step::Field(name) => format!(".{name}"),
            Step::Index(index) => format!("[{index}]"),
            Step::Key(_) if self.is_in_secret() => format!("[{REDACTED:?}]"),
            Step::Key(key) => format!("[{:?}]", abbreviate(key, MAX_KEY)),
        };
        self.error_path.0.push(step);
    }
}

/// Empty for an error at the top of the patch.
impl fmt::Display for ErrorPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path: String = self.0.iter().rev().map(String::as_str).collect();
        f.write_str(path.trim_prefix('.'))
    }
}
