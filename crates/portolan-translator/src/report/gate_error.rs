use std::error::Error;
use std::fmt;

use portolan_core::{Name, TypeUrl};

use crate::BoxError;

/// The error of a gate that denies a snapshot. Its constructor decides whether the publish loop tries again.
///
/// - Use [`new`](Self::new) if the snapshot breaks your rule. A second check would fail too, so the loop waits for the next change.
/// - Use [`no_verdict`](Self::no_verdict) if the check itself failed, for example because a service is down. The snapshot may be
///   valid, so the loop tries again without a change.
#[derive(Debug)]
pub struct GateError {
    reason: BoxError,
    has_verdict: bool,
    culprit: Option<Box<DeniedPiece>>,
}

/// The piece that a gate denies, see [`GateError::with_culprit`].
#[derive(Debug)]
pub(crate) struct DeniedPiece {
    pub(crate) resource: (TypeUrl, Name),
    pub(crate) member: Option<(String, String)>,
}

impl GateError {
    /// Creates the error for a snapshot that breaks the gate's rule, from a text or an error value.
    ///
    /// Observers can downcast the value with [`reason`](Self::reason).
    pub fn new(reason: impl Into<BoxError>) -> Self {
        Self {
            reason: reason.into(),
            has_verdict: true,
            culprit: None,
        }
    }

    /// Creates the error of a gate that could not judge the snapshot. The fault is in the environment, such as a full disk.
    ///
    /// The loop denies the snapshot, reports [`Cause::GateUnavailable`](crate::Cause::GateUnavailable), and translates the group
    /// again after a second. This delay doubles up to 16 s.
    pub fn no_verdict(reason: impl Into<BoxError>) -> Self {
        Self {
            reason: reason.into(),
            has_verdict: false,
            culprit: None,
        }
    }

    /// Names the changed resource that causes the denial, so that a tracked translator holds only that one and checks again.
    /// `member` has the path of a virtual host or filter chain in it, such as `filter_chains[3]`, and the error for that member.
    #[doc(hidden)]
    #[must_use]
    pub fn with_culprit(
        mut self,
        resource: (TypeUrl, Name),
        member: Option<(String, String)>,
    ) -> Self {
        self.culprit = Some(Box::new(DeniedPiece { resource, member }));
        self
    }

    pub(crate) fn culprit(&self) -> Option<&DeniedPiece> {
        self.culprit.as_deref()
    }

    /// Whether the gate has judged the snapshot. `false` for an error from [`no_verdict`](Self::no_verdict).
    #[must_use]
    pub const fn has_verdict(&self) -> bool {
        self.has_verdict
    }

    /// The reason.
    #[must_use]
    pub fn reason(&self) -> &(dyn Error + Send + Sync + 'static) {
        &*self.reason
    }
}

impl fmt::Display for GateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.reason, f)
    }
}

impl Error for GateError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.reason.source()
    }
}
