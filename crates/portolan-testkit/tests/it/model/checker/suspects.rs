//! Resources that a client may not have applied because of an invalid one in the same response (C-197).

use std::collections::BTreeMap;

use super::type_state::Touched;
use crate::model::content::Contents;

/// Names that were in a NACKed response, of a type whose clients stop at an invalid resource.
#[derive(Debug, Default)]
pub(super) struct Suspects {
    names: BTreeMap<usize, Suspect>,
}

#[derive(Clone, Copy, Debug)]
struct Suspect {
    place: Place,
    /// It was NACKed alone in a response, and has not been ACKed since.
    alone: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// It must be sent separately from others.
    Due,
    Sent(u64),
    Nacked,
}

impl Suspects {
    pub(super) fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    pub(super) fn has(&self, number: usize) -> bool {
        self.names.contains_key(&number)
    }

    pub(super) fn is_due(&self, number: usize) -> bool {
        self.names
            .get(&number)
            .is_some_and(|s| s.place == Place::Due)
    }

    pub(super) fn any_due(&self) -> bool {
        self.names
            .values()
            .any(|suspect| suspect.place == Place::Due)
    }

    pub(super) fn is_alone(&self, number: usize) -> bool {
        self.names.get(&number).is_some_and(|suspect| suspect.alone)
    }

    pub(super) fn nacked(&self) -> impl Iterator<Item = usize> + '_ {
        let names = self.names.iter();
        let nacked = names.filter(|(_, suspect)| !matches!(suspect.place, Place::Sent(_)));
        nacked.map(|(number, _)| *number)
    }

    /// Records the NACK of a response with `all` names. Those in `rest` are in no later response.
    pub(super) fn nack(&mut self, rest: &Touched, all: usize) {
        let place = if all == 1 { Place::Nacked } else { Place::Due };
        for (number, content) in rest {
            let suspect = self.names.entry(*number).or_insert(Suspect {
                place,
                alone: false,
            });
            // A reply that is due is sent after a NACK, too (C-107).
            if suspect.place != Place::Due {
                suspect.place = place;
            }
            // A removal is never invalid.
            suspect.alone |= all == 1 && content.is_some();
        }
    }

    pub(super) fn ack(&mut self, is_acked: impl Fn(u64) -> bool) {
        self.names
            .retain(|_, suspect| !matches!(suspect.place, Place::Sent(nonce) if is_acked(nonce)));
    }

    /// Records that a suspect must be sent, if it exists. Its removal is not sent apart from others.
    pub(super) fn set_due(&mut self, at: usize, number: usize, contents: &Contents) {
        if let Some(suspect) = self.names.get_mut(&number)
            && contents.contains_key(&(at, number))
        {
            suspect.place = Place::Due;
        }
    }

    pub(super) fn sent(&mut self, number: usize, nonce: u64) {
        if let Some(suspect) = self.names.get_mut(&number) {
            suspect.place = Place::Sent(nonce);
        }
    }

    pub(super) fn forget(&mut self, number: usize) {
        self.names.remove(&number);
    }

    /// Allows that the next versions of these names are sent with others.
    pub(super) fn rejoin(&mut self, is_meant: impl Fn(usize) -> bool) {
        let suspects = self.names.iter_mut();
        let meant = suspects.filter(|(number, _)| is_meant(**number));
        meant.for_each(|(_, suspect)| suspect.alone = false);
    }

    /// Keeps the names of which `is_kept` holds. Its second argument is whether the name must be sent.
    pub(super) fn retain(&mut self, is_kept: impl Fn(usize, bool) -> bool) {
        self.names
            .retain(|number, suspect| is_kept(*number, suspect.place == Place::Due));
    }
}
