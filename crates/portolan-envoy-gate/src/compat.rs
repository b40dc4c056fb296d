//! Former names, for programs from before the first release.

use portolan_core::Snapshot;

use crate::{EnvoyGate, EnvoyGateError, Verdict};

impl EnvoyGate {
    #[doc(hidden)]
    #[deprecated(note = "use `validate`")]
    pub fn judge(&self, snapshot: &Snapshot) -> Result<Verdict, EnvoyGateError> {
        self.validate(snapshot)
    }
}
