//! The answers of a stream that has not settled, or that rejects a resource.
//!
//! A settlement needs all resources of a publication, and so never comes while neighbours keep changing. The status of a part needs
//! only its own resources. The session's [record](portolan_core::DeliveryRecord) describes one moment, and this module adds since when.
//!
//! Say a stream has settled on publication 4, and its record for 5 has the delayed route configuration `r` and the rejected cluster `c`.
//! Then the client has answered 5, except that it has `r` only as of 4. It began to reject `c` after 4, through 5.

use portolan_core::{Generation, Snapshot};

use super::answered::Answered;
use super::rejected::{RejectedResources, Report};

#[derive(Debug)]
pub(super) struct Answers {
    answered: Answered,
    rejected: RejectedResources,
    /// The snapshot that the client has ACKed, if steering withholds the model.
    acked_instead_of_model: Option<Snapshot>,
}

impl Answers {
    /// The answers before the first record. `settled` is the publication of the stream's last settlement.
    pub(super) fn new(settled: Option<Generation>) -> Self {
        Self {
            answered: Answered::all_of(settled),
            rejected: RejectedResources::default(),
            acked_instead_of_model: None,
        }
    }

    /// The client has settled on this publication, and still rejects a resource.
    pub(super) fn settled(&mut self, generation: Generation) {
        self.answered = Answered::all_of(Some(generation));
        self.acked_instead_of_model = None;
    }

    /// Applies a record. Returns whether the client may have lost a result that it had.
    pub(super) fn update(&mut self, report: &Report<'_>) -> bool {
        // This comes first, because a new NACK needs the last publication that the client answered before it.
        let has_new_nack = self.rejected.update(report, &self.answered);

        let turn = report.turn;
        if turn.lacks_model {
            // The client answers another snapshot than the publication, so `answered` does not advance.
            match turn.nacked {
                Some([]) => self.acked_instead_of_model = Some(turn.permitted.clone()),
                Some(_) => self.acked_instead_of_model = None,
                // Responses are in flight, so the last ACKed snapshot still counts.
                None => {}
            }
            // A rollback can take any result from the client.
            return true;
        }

        self.answered.advance(report.generation, report.record);
        self.acked_instead_of_model = None;
        has_new_nack
    }

    /// Frees the snapshot at the end of the stream. The tracker keeps the rest for ten more minutes.
    pub(super) fn close(&mut self) {
        self.acked_instead_of_model = None;
    }

    pub(super) fn answered(&self) -> &Answered {
        &self.answered
    }

    pub(super) fn rejected(&self) -> &RejectedResources {
        &self.rejected
    }

    pub(super) fn acked_instead_of_model(&self) -> Option<&Snapshot> {
        self.acked_instead_of_model.as_ref()
    }
}
