//! One replica's share of a verdict. It never waits for its nodes, because a node may have left it unnoticed.
//!
//! Questions and answers travel between replicas of different releases. So a field keeps its name, and a new one needs a default that
//! makes no edit live.

use portolan_core::GroupKey;

use crate::Publisher;
use crate::delivery_tracker::stream_acks::StreamAnswer;
use crate::tracked::{Part, Tables};

const UNKNOWN_PARTS: &str =
    "a group has an unpublished model, so its nodes may still serve the part";

/// A request of [`Fleet::verdict`](super::fleet::Fleet::verdict). Send it to a replica, and pass it to [`Publisher::answer`] there.
///
/// The feature `replicas` of `portolan` adds `Serialize` and `Deserialize`. All releases read each other's JSON.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Question {
    pub(super) key: String,
    pub(super) reads_sources: bool,
}

/// The state of a part on one replica, from [`Publisher::answer`]. It names nodes and can quote the NACKs of other parts, so show it
/// only to replicas. The default is the answer of a replica that knows nothing.
///
/// It is serialized like a [`Question`].
#[derive(Clone, Debug, Default)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(default)
)]
pub struct Answer {
    /// Whether the replica has read and translated the edit. Otherwise the other fields are empty.
    pub(super) is_current: bool,
    /// Whether a group has the part.
    pub(super) is_used: bool,
    /// Whether all its groups serve the edit.
    pub(super) is_published: bool,
    pub(super) published_pieces: usize,
    pub(super) error: Option<String>,
    pub(super) withheld: Option<String>,
    /// Those of the groups with the part, or of all groups if none has it.
    pub(super) streams: Vec<StreamAnswer>,
}

impl<G: GroupKey> Publisher<Tables, G> {
    /// Answers a question of [`Fleet::verdict`](super::fleet::Fleet::verdict) about a part
    /// [with its includes](Self::part_status_with_includes).
    ///
    /// The first question of a verdict [reads the sources](Self::read_sources). If that fails, the answer says so, and the next question
    /// reads them again. The call does not wait for nodes.
    pub async fn answer<T>(&self, part: Part<T>, question: &Question) -> Answer
    where
        T: PartialEq + Send + Sync + 'static,
    {
        if question.reads_sources && self.read_sources().await.is_err() {
            return Answer::default();
        }
        let Some(groups) = self.status_store.tracked() else {
            return Answer::default();
        };
        // A translation that timed out or panicked leaves the effect of each edit unknown. Each part seems unused after the loop's end.
        let was_lost = groups.lost_job().is_some();
        let (status, stream_acks) = self.list_stream_acks(part.id(), &question.key);
        if was_lost || groups.lost_job().is_some() || self.stages().is_none() {
            return Answer::default();
        }

        // After a restart, a denied group serves its stored snapshot, whose parts are unknown.
        let is_unpublished = |(_, group): &(u64, G)| {
            let report = self.last_report(group);
            report.is_some_and(|report| report.outcome.generation().is_none())
        };
        let is_used = status.groups > 0;
        let may_have_part = !is_used && groups.assemblies().iter().any(is_unpublished);
        let withheld = status.withheld.as_deref();
        let withheld = withheld.or_else(|| may_have_part.then_some(UNKNOWN_PARTS));
        Answer {
            is_current: true,
            is_used,
            is_published: !stream_acks.lacks_edit && !may_have_part,
            published_pieces: stream_acks.published_pieces,
            error: status.error.as_ref().map(ToString::to_string),
            withheld: withheld.map(str::to_owned),
            streams: stream_acks.streams,
        }
    }
}
