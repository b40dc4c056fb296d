use std::fmt;
use std::sync::Arc;

use portolan_core::internal::LogLimit;

/// The statement about a stale host or filter chain that a placeholder has replaced.
pub(crate) const IS_CLOSED: &str =
    "is closed until it is corrected, because the access rules in front of it have changed";

/// The failure of a part, such as `route "shop": the prefix must start with /`. If a function passes it on with `?`, it still
/// names the part in which it began.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, thiserror::Error)]
#[error("{part} {key:?}: {message}")]
pub struct PartError {
    part: &'static str,
    key: Arc<str>,
    message: Arc<str>,
    /// Whether the function of a group has returned [`NoSuchGroup`](crate::NoSuchGroup).
    ends_group: bool,
}

impl PartError {
    pub(crate) fn new(part: &'static str, key: &Arc<str>, message: impl fmt::Display) -> Self {
        Self {
            part,
            key: Arc::clone(key),
            message: LogLimit::cut(message).into(),
            ends_group: false,
        }
    }

    /// A copy for a report, with the statement that `subject` is closed. It lacks `ends_group`, which is only read from the original.
    pub(crate) fn closing(&self, subject: impl fmt::Display) -> Self {
        let message = format_args!("{subject} {IS_CLOSED}: {}", self.message);
        Self::new(self.part, &self.key, message)
    }

    pub(crate) fn ending_group(mut self) -> Self {
        self.ends_group = true;
        self
    }

    pub(crate) fn ends_group(&self) -> bool {
        self.ends_group
    }

    /// The name of the [`Part`](crate::tracked::Part), or `group` for the function of a group.
    #[must_use]
    pub fn part(&self) -> &str {
        self.part
    }

    /// The key of the part, or the name of the group.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// The error with its causes, the panic, or the finding of a check. It has at most 1,024 characters.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.message
    }
}
