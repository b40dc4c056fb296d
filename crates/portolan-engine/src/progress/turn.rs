//! The inputs of a record, and of a client's progress.

use portolan_core::internal::{Checkpoint, DeliveryRecord, Origin, Origins, SnapshotKind};
use portolan_core::{Generation, Name, Snapshot, TypeUrl, View};

use crate::Nonce;
use crate::client::{Client, Reopened, TypeState};
use crate::transition::Planner;

/// A turn that has just ended.
pub(crate) struct EndedTurn<'a> {
    pub(crate) client: &'a Client,
    pub(crate) planner: &'a Planner,
    pub(crate) view: &'a dyn View,
    /// The publication, in the numbers of the stream.
    pub(crate) generation: Generation,
    pub(crate) origins: &'a Origins,
    pub(crate) published: &'a Snapshot,
    /// The published snapshot without delayed updates and removals.
    pub(crate) permitted: &'a Snapshot,
    /// The newest response of the stream before the turn.
    pub(crate) nonce_at_load: Nonce,
    /// The types of which the turn has not sent all permitted changes.
    pub(crate) incomplete: &'a [TypeUrl],
    /// The types for which the server expects a request.
    pub(crate) expected: &'a [TypeUrl],
    /// See [`TurnEnd::nacked`](portolan_core::TurnEnd::nacked).
    pub(crate) nacked: Option<&'a [TypeUrl]>,
    /// Whether no transition is in progress.
    pub(crate) is_steady: bool,
    pub(crate) is_settled: bool,
}

impl EndedTurn<'_> {
    /// Whether the answers to the responses in flight would complete the permitted changes of a type.
    pub(super) fn has_sent_all(&self, state: &TypeState) -> bool {
        !self.incomplete.contains(state.url())
            && !self.expected.contains(state.url())
            && !self.client.has_unsent_replies(state)
            && state.activity.reopened != Reopened::ForNextTurn
            && !state.activity.has_assumed_ack
    }

    /// Whether the client has answered all responses, and rejects no type of this origin.
    pub(super) fn has_acked_all(&self, origin: &Origin) -> bool {
        self.nacked
            .is_some_and(|types| types.iter().all(|url| origin.is_foreign(url)))
    }

    /// The names that the client has newly subscribed to, or is expected to. `*` stands for any name of its type.
    pub(super) fn requested_names(&self) -> impl Iterator<Item = &(TypeUrl, Name)> {
        let arrived = self.client.new_subscriptions.names().iter();
        arrived.chain(self.client.expected_requests.names.awaited())
    }
}

/// A turn as one origin sees it.
pub(super) struct Step<'a> {
    pub(super) turn: &'a EndedTurn<'a>,
    pub(super) record: &'a DeliveryRecord,
    pub(super) origin: &'a Origin,
    pub(super) checkpoint: Checkpoint,
}

impl Step<'_> {
    pub(super) fn generation(&self) -> Generation {
        self.checkpoint.generation
    }

    /// Whether steering has replaced the snapshot, so that the client's answers prove nothing about the publication.
    pub(super) fn lacks_model(&self) -> bool {
        self.origin.kind != SnapshotKind::Model
    }

    pub(super) fn is_open(&self, url: &TypeUrl) -> bool {
        self.record.unanswered.contains(url)
    }
}
