//! The snapshots that nodes have instead of the model, for the status of a translator's parts.

use portolan_core::Withheld;

use super::state::Group;
use crate::hold::{Hold, HoldCause};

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
        let text = |hold: &Hold| format!("{}: {}", hold.cause.name(), hold.reason);
        let suspects = self.archive.ledger.decisions().quarantine.0.iter();
        let quarantined = suspects.filter_map(|suspect| {
            let (part, title) = (&suspect.finding.part, suspect.finding.part.to_string());
            let hold = holds.iter().find(|hold| hold.reason.starts_with(&title))?;
            let (url, name) = (part.type_url.as_str().into(), part.name.as_str().into());
            // The error of tied hosts can belong to another tenant, so only the whole route configuration gets it.
            let host = part.host.as_deref().filter(|_| suspect.tied_to.is_none());
            Some((url, name, host.map(Into::into), text(hold)))
        });
        Some(Withheld {
            reason: text(hold),
            quarantined: quarantined.collect(),
            nodes: loaded.collect(),
        })
    }
}
