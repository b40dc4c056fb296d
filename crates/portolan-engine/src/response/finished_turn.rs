//! The results that a session hands to its driver.

use alloc::sync::Arc;
use alloc::vec::Vec;

use portolan_core::internal::{ClientProgress, DeliveryRecord, Origins, SessionProgress};
use portolan_core::{Publication, Snapshot, TurnEnd, TypeUrl};

use crate::message::Response;

/// The result of [`Session::poll`](crate::internal::Session::poll).
#[derive(Debug)]
#[expect(clippy::exhaustive_enums, reason = "only our crates use it")]
pub enum Output {
    /// A response, which counts as sent.
    Response(Response),
    /// A turn has no further response. The driver passes it to the view before it polls again.
    TurnEnd(FinishedTurn),
}

/// The state of a client at the end of a turn.
#[derive(Debug)]
pub struct FinishedTurn {
    pub(super) publication: Publication,
    pub(super) permitted: Snapshot,
    pub(super) nacked: Option<Vec<TypeUrl>>,
    pub(super) is_steady: bool,
    pub(super) is_settled: bool,
    pub(super) record: Option<DeliveryRecord>,
    pub(super) progress: Vec<Arc<ClientProgress>>,
}

impl FinishedTurn {
    /// The argument for [`View::turn_ended`](portolan_core::View::turn_ended).
    #[must_use]
    pub fn as_turn_end(&self) -> TurnEnd<'_> {
        let loaded = self.publication.snapshot();
        let mut end = TurnEnd::new(loaded, &self.permitted, self.nacked.as_deref());
        end.is_steady = self.is_steady;
        end.record = self.record.as_ref();
        end.progress = SessionProgress {
            origins: Origins::of(&self.publication).as_slice(),
            is_settled: self.is_settled,
            clients: &self.progress,
        };
        end
    }
}
