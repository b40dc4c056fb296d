//! The snapshots that nodes have instead of the model, for the status of a translator's parts.

use portolan_core::Withheld;

use super::Group;
use crate::HoldCause;

impl Group {
    /// `None` without a hold, because a node then only lags behind the model.
    pub(crate) fn withheld(&self) -> Option<Withheld> {
        let mut holds = self.holds("");
        holds.retain(|hold| {
            !matches!(
                hold.cause,
                HoldCause::StoreDamaged | HoldCause::SmallGroup | HoldCause::NameClash
            )
        });
        // The problems of a store come first, but a decision is the more likely reason.
        let hold = holds.last()?;
        let streams = self
            .streams
            .values()
            .filter(|stream| stream.ended.is_none());
        let loaded =
            streams.filter_map(|s| Some((s.node.clone(), s.loaded.as_ref()?.snapshot.clone())));
        Some(Withheld {
            reason: format!("{}: {}", hold.cause.name(), hold.reason),
            nodes: loaded.collect(),
        })
    }
}
