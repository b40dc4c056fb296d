use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::time::Instant;

use crate::Cause;

/// The lag from which a source without an error counts as silent.
pub(super) const MAX_LAG: Duration = Duration::from_secs(60);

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
    /// The only groups that the invalid content holds back.
    pub(super) groups: Option<Arc<[String]>>,
}

/// The error of a source that goes on publishing the changes of other groups.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct PartlyInvalid {
    reason: String,
    pub(super) groups: Option<Arc<[String]>>,
}

impl PartlyInvalid {
    /// `groups` get no change at all. `None` stands for all groups.
    #[must_use]
    pub fn new(reason: String, groups: Option<Vec<String>>) -> Self {
        let groups = groups.map(Arc::from);
        Self { reason, groups }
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
