//! Tracks how far the client has come in the publications of each [origin](Origin) that has sinks. The sinks end a publisher's waits by
//! this progress. In case of doubt, a resource must therefore stay behind, which only prolongs a wait.
//!
//! Say a client has settled on publication 4. The usual change needs no [`ClientProgress`], and so no allocation:
//!
//! | event | state |
//! |---|---|
//! | a turn sends all changes of 5 | `first_send` |
//! | the client ACKs them | `settled` on 5 |
//! | a turn sends 6, and the next one loads 7 before the ACK | a [`History`], which starts from `settled` and `first_send` |
//! | the client ACKs 6 and 7 | `settled` on 7 |
//!
//! | question | file |
//! |---|---|
//! | How does a turn update the progress of each type and resource? | `history.rs`, with its inputs in `turn.rs` |
//! | Which publication does an answer complete? | `sent_turns.rs` |
//! | Which versions does a NACK concern? | `nacks.rs` |

mod history;
mod nacks;
mod sent_turns;
#[cfg(test)]
mod tests;
mod turn;

use alloc::borrow::Cow;
use alloc::sync::Arc;
use alloc::vec::Vec;

use portolan_core::internal::{ClientProgress, DeliveryRecord, Origin, Origins, SnapshotKind};

use self::history::History;
use self::sent_turns::SentTurn;
pub(crate) use self::turn::EndedTurn;
use crate::Nonce;
use crate::client::Reopened;

#[derive(Debug, Default)]
pub(crate) struct Histories {
    /// The publications of the last settlement. The client has ACKed all of those that have no history.
    settled: Origins,
    first_send: Option<FirstSend>,
    /// At most one for each part of the source.
    open: Vec<History>,
}

/// The turn that has sent all changes of a publication to a settled client.
#[derive(Debug)]
struct FirstSend {
    origins: Origins,
    /// The newest responses of the stream before and after the turn.
    nonces: (Nonce, Nonce),
}

impl Histories {
    /// Applies a turn, and returns the progress of each origin of which the client lacks or rejects something. `record` is the
    /// turn's record if the session has needed one already.
    pub(crate) fn turn_ended(
        &mut self,
        turn: &EndedTurn<'_>,
        record: Option<&DeliveryRecord>,
    ) -> Vec<Arc<ClientProgress>> {
        let mut updated = Vec::new();
        let tracked = turn.origins.as_slice().iter();
        let tracked = tracked.filter(|origin| origin.has_sinks);
        if tracked.clone().next().is_none() {
            return updated;
        }
        let first_send = self.first_send.take();
        if record.is_none() && self.open.is_empty() && is_plain_change(turn) {
            self.first_send = Some(FirstSend {
                origins: turn.origins.clone(),
                nonces: (turn.nonce_at_load, turn.client.read_progress.newest()),
            });
            return updated;
        }

        let record = record.map_or_else(|| Cow::Owned(turn.record()), Cow::Borrowed);
        for origin in tracked {
            let known = self
                .open
                .iter()
                .position(|of| of.progress.view == origin.view);
            let known = known.map(|at| self.open.swap_remove(at));
            // A settlement without a NACK has all information, so it ends the history.
            let has_model = origin.kind == SnapshotKind::Model;
            if turn.is_settled && has_model && turn.has_acked_all(origin) {
                continue;
            }
            let mut history =
                known.unwrap_or_else(|| self.new_history(origin, first_send.as_ref(), turn));
            updated.push(history.apply(turn, origin, &record));
            // Most streams have one origin, and must not pay for the spare capacity of a `Vec`.
            self.open.reserve_exact(1);
            self.open.push(history);
        }
        self.open.shrink_to_fit();
        if turn.is_settled {
            self.settled = turn.origins.clone();
        }
        updated
    }

    fn new_history(
        &self,
        origin: &Origin,
        first_send: Option<&FirstSend>,
        turn: &EndedTurn<'_>,
    ) -> History {
        let settled = self.settled.get(origin.view);
        let mut history = History::after(origin.view, settled.map(|origin| origin.generation));
        if let Some(FirstSend { origins, nonces }) = first_send
            && let Some(sent) = origins.get(origin.view)
        {
            let sent = SentTurn::first(sent.generation, nonces.0, nonces.1);
            history.add_first_send(turn.client, sent);
        }
        history
    }
}

/// Whether the answers to the responses of a turn would complete its publication.
fn is_plain_change(turn: &EndedTurn<'_>) -> bool {
    let mut origins = turn.origins.as_slice().iter();
    let mut types = turn.client.types.iter();
    turn.is_steady
        && origins.all(|origin| origin.kind == SnapshotKind::Model)
        && types.all(|state| state.activity.reopened == Reopened::No && turn.has_sent_all(state))
}
