use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use portolan_core::Name;
use portolan_core::internal::text::cut_middle;
use tokio::time::Instant;

use crate::{Cause, Names, PastDenial};

/// The lag from which a source without an error counts as silent. `Polled` confirms twice in this time, and `Cause::SourceSilent` states
/// it.
pub(super) const MAX_LAG: Duration = Duration::from_mins(1);

/// The bytes of a reason that precedes the causes of frozen resources. A problem keeps 1,024 characters.
const MAX_REASON_LEN: usize = 990;

/// Whether the served model is that of its [source](crate::ModelSource).
#[derive(Clone, Debug)]
pub struct SourceStatus {
    pub(super) state: SourceState,
    pub(super) has_model: bool,
    /// When the served model was last known to be current. Without a model: the start.
    pub(super) confirmed: Instant,
    /// `confirmed` on the system's clock.
    pub(super) confirmed_at: SystemTime,
    /// The time up to which the last result, valid or not, has each change of the source.
    pub(super) read: Instant,
    /// The newest [request](super::read_sources) that the last result answers. `None` for a source that does not read on request.
    pub(super) answered: Option<u64>,
    pub(super) held_back: HeldBack,
}

/// What the invalid content of a source holds back. Default: all changes of all groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct HeldBack {
    /// The only affected groups.
    pub(super) groups: Option<Arc<[String]>>,
    /// If endpoints and secrets pass, the number and the first names of those that do not.
    frozen: Option<(usize, Vec<Name>)>,
}

impl HeldBack {
    pub(super) fn frozen(&self) -> Option<Names> {
        let (total, first) = self.frozen.as_ref()?;
        Some(Names::of(*total, first.iter()))
    }
}

/// The error of a source that goes on publishing the changes of other groups.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct PartlyInvalid {
    reason: String,
    pub(super) held_back: HeldBack,
}

impl PartlyInvalid {
    /// `groups` keep their configuration. `None` stands for all groups.
    #[must_use]
    pub fn new(reason: String, groups: Option<Vec<String>>) -> Self {
        let held_back = HeldBack {
            groups: groups.map(Arc::from),
            frozen: None,
        };
        Self { reason, held_back }
    }

    /// Records that endpoints and secrets pass in these groups, except for those that the reports withhold.
    #[must_use]
    pub fn with_past_denials<'a>(
        mut self,
        reports: impl IntoIterator<Item = &'a PastDenial>,
    ) -> Self {
        let mut names = BTreeSet::new();
        let mut most = 0;
        let mut causes = None;
        for report in reports {
            names.extend(report.withheld.first().iter().cloned());
            // Groups share most names, and a report lists only its first ones. The largest report stands for the others.
            if report.withheld.total() > most {
                (most, causes) = (report.withheld.total(), report.causes.as_ref());
            }
        }
        if let Some(causes) = causes {
            let error = cut_middle(&self.reason, MAX_REASON_LEN - causes.len());
            self.reason = format!("{error}; {causes}");
        }
        self.held_back.frozen = Some((most.max(names.len()), Vec::from_iter(names)));
        self
    }
}

/// The last result of a [source](crate::ModelSource). After an error, the control plane serves the last valid model.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SourceState {
    /// The first attempt to read the source has no result yet.
    Loading,
    /// The source is reachable, and its content is valid.
    Current,
    /// The source is reachable, but its content has this error.
    Invalid(Arc<str>),
    /// The source cannot be read because of this error.
    Unavailable(Arc<str>),
}

impl SourceStatus {
    /// The last result.
    #[must_use]
    pub fn state(&self) -> &SourceState {
        &self.state
    }

    /// Whether the source has ever had a valid model.
    #[must_use]
    pub fn has_model(&self) -> bool {
        self.has_model
    }

    /// The time since the source last confirmed the model, or since the start if there is no model. Changes within this
    /// time can be missing. The lag grows while the source is unavailable, invalid or silent.
    #[must_use]
    pub fn lag(&self) -> Duration {
        self.confirmed.elapsed()
    }

    /// The reason why the model may be outdated.
    pub(super) fn problem(&self) -> Option<(Cause, &str)> {
        Some(match &self.state {
            SourceState::Unavailable(error) => (Cause::SourceUnavailable, error),
            SourceState::Invalid(error) => (Cause::SourceInvalid, error),
            _ if self.lag() < MAX_LAG => return None,
            _ if self.has_model => (
                Cause::SourceSilent,
                "the source has stopped confirming its model",
            ),
            _ => (
                Cause::SourceSilent,
                "the source has not provided a model yet",
            ),
        })
    }
}

impl fmt::Display for SourceStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lag = self.lag().as_secs();
        match &self.state {
            SourceState::Loading => write!(f, "loading for {lag} s"),
            SourceState::Current => write!(f, "current, lag {lag} s"),
            SourceState::Invalid(error) => write!(f, "invalid, lag {lag} s: {error}"),
            SourceState::Unavailable(error) => write!(f, "unavailable, lag {lag} s: {error}"),
        }
    }
}
