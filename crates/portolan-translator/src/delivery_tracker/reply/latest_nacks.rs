//! The NACKs of a stream as its client has sent them.
//!
//! The session's [record](portolan_core::internal::DeliveryRecord) follows each NACK, and decides which resources the client rejects. The
//! NACKs themselves fill two gaps:
//!
//! - A wait needs the messages of a settlement, but later records omit a resource whose correction is in flight.
//! - A client can NACK and disconnect before the session has written a record.

use portolan_core::TypeUrl;
use portolan_core::internal::nack_text::NackText;

use super::part_output::PartOutput;
use crate::delivery_tracker::wait::outcome::Rejection;

/// The maximum number of types for which the NACKs of a stream are kept.
const MAX_TYPES: usize = 8;

/// The newest NACK of each type since the stream last settled without one, oldest first.
#[derive(Debug, Default)]
pub(super) struct LatestNacks(Vec<LatestNack>);

#[derive(Debug)]
struct LatestNack {
    rejection: Rejection,
    /// Whether the client has ACKed a later response of the type.
    is_followed_by_ack: bool,
    unrecorded: Unrecorded,
}

/// The NACKs of a type that no record has followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unrecorded {
    None,
    Newest,
    /// The messages of the earlier ones are lost, so any resource of the type can be invalid.
    Several,
}

impl LatestNacks {
    pub(super) fn nacked(&mut self, rejection: Rejection) {
        let mut unrecorded = Unrecorded::Newest;
        let has_same_type = |nack: &LatestNack| nack.rejection.type_url() == rejection.type_url();
        if let Some(position) = self.0.iter().position(has_same_type) {
            let replaced = self.0.remove(position);
            if replaced.unrecorded != Unrecorded::None {
                unrecorded = Unrecorded::Several;
            }
        } else if self.0.len() == MAX_TYPES {
            self.0.remove(0);
        }
        self.0.push(LatestNack {
            rejection,
            is_followed_by_ack: false,
            unrecorded,
        });
    }

    pub(super) fn acked(&mut self, type_url: &TypeUrl) {
        for nack in &mut self.0 {
            if nack.rejection.type_url() == type_url {
                nack.is_followed_by_ack = true;
            }
        }
    }

    pub(super) fn recorded(&mut self) {
        for nack in &mut self.0 {
            nack.unrecorded = Unrecorded::None;
        }
    }

    /// The NACKs that can be the reason why the stream still rejects a resource.
    pub(super) fn still_applying(&self) -> Vec<Rejection> {
        // In SotW, a later ACK replaces a NACK. In delta, it can be the ACK of other resources. If each NACK had a later ACK,
        // one of them must be of that kind, and it is unknown which.
        let all_have_later_ack = self.0.iter().all(|nack| nack.is_followed_by_ack);
        let mut rejections = Vec::new();
        for nack in &self.0 {
            if all_have_later_ack || !nack.is_followed_by_ack {
                rejections.push(nack.rejection.clone());
            }
        }
        rejections
    }

    /// Whether a NACK that no record has followed can concern the part's output.
    pub(super) fn may_have_unrecorded(&self, output: &PartOutput<'_>) -> bool {
        let mut nacks = self.0.iter();
        nacks.any(|nack| nack.unrecorded != Unrecorded::None && nack.may_concern(output))
    }
}

impl LatestNack {
    fn may_concern(&self, output: &PartOutput<'_>) -> bool {
        let nacked_type = self.rejection.type_url();
        let text = NackText::read(self.rejection.message());
        let lists_all_invalid = text.is_complete() && self.unrecorded == Unrecorded::Newest;
        let may_be_invalid = |url: &TypeUrl, name: &str| {
            url == nacked_type && (!lists_all_invalid || text.lists(name))
        };
        for resource in output.resources {
            if may_be_invalid(resource.type_url(), resource.name()) {
                return true;
            }
        }
        let Some(places) = &output.places else {
            return output.consumers.contains(nacked_type);
        };
        let mut pieces = places.iter().map(|place| &place.piece);
        pieces.any(|piece| may_be_invalid(&piece.type_url, &piece.name))
    }
}
