//! The results that steering has taken from a client.
//!
//! Say a client ACKs the host `shop` in publication 5, and a rollback takes it away. After the release, the listener with `shop` waits
//! for a cluster. The client has answered 5, but does not serve `shop` until it has ACKed that listener again. A host that the snapshot
//! of the rollback has too was never lost, and stays live.

use portolan_core::Snapshot;

use super::part_output::{PartContext, PartOutput};
use super::records::Answered;
use super::rejected::Report;

#[derive(Debug)]
pub(crate) struct Detour {
    /// The last snapshot that the client got instead of the model.
    served: Snapshot,
    /// Only the ACKs since the client has the model again.
    acked: Answered,
}

impl Detour {
    pub(crate) fn through(served: &Snapshot) -> Self {
        Self {
            served: served.clone(),
            acked: Answered::all_of(None),
        }
    }

    /// Applies a record of the model. Returns whether the client has ACKed all of it, which ends the detour.
    pub(crate) fn advance(&mut self, report: &Report<'_>) -> bool {
        self.acked.advance_by_acks(report);
        self.acked.is_complete() && !self.acked.has_waiting_hosts()
    }

    /// Whether the client has lost one of the results, and has not ACKed it since.
    pub(crate) fn has_taken(&self, outputs: &[PartOutput<'_>], context: &dyn PartContext) -> bool {
        let is_open = |output| self.acked.may_lack(output);
        outputs.iter().any(is_open) && !context.is_in(&self.served)
    }
}
