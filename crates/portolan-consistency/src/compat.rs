//! Former names, for programs from before the first release.

use crate::{Policy, Report};

impl Policy {
    #[doc(hidden)]
    #[deprecated(note = "use `Policy::Deny`")]
    #[expect(non_upper_case_globals, reason = "it replaces a variant")]
    pub const Refuse: Self = Self::Deny;
}

impl Report {
    #[doc(hidden)]
    #[deprecated(note = "use `is_denied`")]
    #[must_use]
    pub fn is_refused(&self) -> bool {
        self.is_denied()
    }
}
