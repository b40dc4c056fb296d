//! Tracks whether an urgent publication or an operator has ended the delays.

use portolan_core::Publication;

/// The demand to send the newest publication without delays.
#[derive(Debug, Default)]
pub(super) struct Override {
    /// The highest [urgency](Publication::urgency) so far. `None` before the stream's first publication.
    seen_urgency: Option<u64>,
    is_active: bool,
}

impl Override {
    /// Whether the next plan ends all delays.
    pub(super) fn is_active(&self) -> bool {
        self.is_active
    }

    pub(super) fn start(&mut self) {
        self.is_active = true;
    }

    pub(super) fn end(&mut self) {
        self.is_active = false;
    }

    /// Starts an override if an urgent publication is new to the client.
    pub(super) fn note_publication(&mut self, publication: &Publication) {
        let urgency = publication.urgency();
        self.is_active |= match self.seen_urgency {
            // The number also rises if the stream has skipped the urgent publication itself.
            Some(seen) => seen < urgency,
            None => publication.is_urgent(),
        };
        self.seen_urgency = self.seen_urgency.max(Some(urgency));
    }
}
