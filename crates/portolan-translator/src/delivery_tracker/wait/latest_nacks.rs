//! The NACKs that a wait reports for a stream.

use portolan_core::TypeUrl;

use super::outcome::Rejection;

/// The maximum number of types for which the NACKs of a stream are kept.
const MAX_TYPES: usize = 8;

/// The newest NACK of each type, oldest first.
#[derive(Debug, Default)]
pub(crate) struct LatestNacks(Vec<LatestNack>);

#[derive(Debug)]
struct LatestNack {
    rejection: Rejection,
    /// Whether the client has ACKed a later response of the type.
    is_followed_by_ack: bool,
}

impl LatestNacks {
    pub(crate) fn nacked(&mut self, rejection: Rejection) {
        self.0
            .retain(|nack| nack.rejection.type_url() != rejection.type_url());
        if self.0.len() == MAX_TYPES {
            self.0.remove(0);
        }
        self.0.push(LatestNack {
            rejection,
            is_followed_by_ack: false,
        });
    }

    pub(crate) fn acked(&mut self, type_url: &TypeUrl) {
        for nack in &mut self.0 {
            if nack.rejection.type_url() == type_url {
                nack.is_followed_by_ack = true;
            }
        }
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// The NACKs that can be the reason why the stream still rejects a resource.
    pub(crate) fn still_applying(&self) -> Vec<Rejection> {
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
}
