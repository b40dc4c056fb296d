//! Re-sends NACKed resources once, when a change of another resource may have removed the cause of their NACK.
//!
//! A change normally carries the other resources of its NACKed [batch](super::NackedBatches). It cannot do so in two cases:
//!
//! | the client NACKs | because of | the server re-sends |
//! |---|---|---|
//! | the clusters `a` and `b`, without naming one | `b`, whose next version is already in flight | `a`, when the NACK arrives |
//! | the listener `l` | its secret, whose NACKed content Envoy keeps | `l`, when the client ACKs another version of the secret |
//!
//! Each repair needs a change of a NACKed resource. The NACK of a repair therefore causes no further one, and neither does the
//! rotation of a valid secret.

use portolan_core::{Name, References, ResourceSet};

use super::corrections::Correction;
use super::{Client, ReplyReason, TypeState};
use crate::Nonce;

impl Client {
    /// Passes the corrections of an ACKed response to the other types. Must run before the ACK changes the state of its type.
    pub(crate) fn note_corrections(&mut self, at: usize, nonce: Nonce) {
        let state = &mut self.types[at];
        let Some(false_acks) = &mut state.nacked.false_acks else {
            return;
        };
        let names = false_acks.take_corrected(nonce, state.delivered.base());
        if names.is_empty() {
            return;
        }
        let correction = Correction {
            type_url: state.url().clone(),
            names,
            nonce,
        };
        for user in &mut self.types {
            let skips_repeats = user.nacked.false_acks.is_some();
            let has_acked_all = user.nacked.is_empty() && user.in_flight.is_settled();
            if skips_repeats || has_acked_all {
                continue;
            }
            let corrections = user.nacked.corrections.get_or_insert_default();
            corrections.push_back(correction.clone());
            if corrections.len() > user.in_flight.max_responses() {
                corrections.pop_front();
            }
        }
    }
}

impl TypeState {
    pub(crate) fn repair<'a>(&mut self, names: impl IntoIterator<Item = &'a Name>) {
        for name in names {
            self.replies.add(name.clone(), ReplyReason::Repair);
        }
    }

    /// The number of resources that the next response repairs.
    pub(crate) fn count_repairs(&self) -> usize {
        if self.nacked.is_empty() {
            return 0;
        }
        let reasons = self.replies.names().values();
        reasons
            .filter(|reason| **reason == ReplyReason::Repair)
            .count()
    }

    /// Repairs the NACKed resources of `set` that use a corrected one.
    pub(crate) fn repair_users(&mut self, set: &ResourceSet, references: &dyn References) {
        while let Some(correction) = self.take_due_correction() {
            let mut users = self.nacked.names();
            users.retain(|name| {
                set.get(name).is_some_and(|resource| {
                    let mut used = resource.facts(references).references().iter();
                    used.any(|reference| correction.concerns(reference))
                })
            });
            // The other resources of their responses count as NACKed too, until the client ACKs them.
            let neighbours = self.nacked.batches.batches_of(users.iter());
            self.repair(users.iter().chain(&neighbours));
        }
    }

    /// A correction is due when the client has answered all earlier responses. Envoy withholds its NACK of clusters while one warms.
    fn take_due_correction(&mut self) -> Option<Correction> {
        let corrections = self.nacked.corrections.as_mut()?;
        let oldest = corrections.front()?.nonce;
        let awaited = self.in_flight.oldest_awaited();
        if awaited.is_some_and(|awaited| awaited < oldest) {
            return None;
        }
        corrections.pop_front()
    }
}
