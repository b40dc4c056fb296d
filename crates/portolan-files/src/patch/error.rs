use std::panic::Location;

use portolan_core::internal::text::cut_middle;
use portolan_core::internal::text_without_secrets;

use crate::place::Remark;

/// The maximum length of a path or a cause, in bytes.
const MAX_PART: usize = 600;

/// A patch is invalid, or does not fit its message. That is the fault of the caller, or of the data in the patch.
///
/// The text has the place of the call, the path to the first wrong field, its line and column in the YAML, and the cause. It quotes
/// no value of a field that the schema marks as a secret.
///
/// ```text
/// src/main.rs:12:40: invalid patch of Cluster at connect_timeout (line 1, column 18): must be a duration in seconds, such as 0.5s, and is "2m"
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct PatchError(String);

/// The first problem of a patch.
pub(super) struct Fault {
    /// Empty at the top of the patch.
    pub(super) path: String,
    pub(super) line_and_column: Option<(u32, u32)>,
    pub(super) cause: String,
}

impl PatchError {
    /// `message` is the name of the patched type.
    pub(super) fn new(call: &Location<'_>, message: &str, fault: &Fault) -> Self {
        let mut text = format!("{call}: invalid patch of {message}");
        if !fault.path.is_empty() {
            text += &format!(" at {}", shown(&fault.path));
        }
        if let Some((line, column)) = fault.line_and_column {
            text += &format!(" (line {line}, column {column})");
        }
        Self(format!("{text}: {}", shown(&fault.cause)))
    }
}

impl Fault {
    /// A fault of the whole patch.
    pub(super) fn new(cause: impl Into<String>) -> Self {
        Self {
            path: String::new(),
            line_and_column: None,
            cause: cause.into(),
        }
    }
}

impl From<Remark> for Fault {
    fn from((at, cause): Remark) -> Self {
        Self {
            line_and_column: (at.line > 0).then_some((at.line, at.column)),
            ..Self::new(cause)
        }
    }
}

fn shown(text: &str) -> String {
    cut_middle(&text_without_secrets(text.as_bytes()), MAX_PART).into_owned()
}
