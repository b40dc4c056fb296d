//! The problems of a group or a source, as the fleet page, the log and the metrics show them.

pub(crate) mod logged_failure;
#[cfg(feature = "metrics")]
pub(crate) mod metrics;

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use portolan_core::internal::LogLimit;
use portolan_core::internal::text::cut_middle;
use portolan_core::well_known::{ENDPOINT, SECRET};
use portolan_core::{ResourceSet, Snapshot};
use tokio::time::Instant;

use self::logged_failure::LoggedFailure;
use crate::report::error_text::{MAX_REASONS_LEN, first_reasons, with_causes};
use crate::translator::UnknownGroup;
use crate::{
    DeletionId, EndpointLoss, GateError, MalformedResource, MassDeletion, Names, Outcome,
    PublishReport, consistency,
};

/// A reason why changes of the model do not reach a group, or do not reach the loop.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Problem {
    /// The kind of the problem.
    pub cause: Cause,
    /// The name of the group, or the name of the model source if the cause [is in one](Cause::is_in_source).
    pub name: Arc<str>,
    /// The newest error, with at most 1,024 characters. If a denial [withholds](Self::withheld) assignments or secrets, the text
    /// ends with the changes that freeze them.
    pub reason: Arc<str>,
    /// The time of the oldest change that the group lacks, or the time when the model source last confirmed the model.
    pub since: SystemTime,
    /// The deletion that waits for a [confirmation](crate::Publisher::confirm_deletion_with_id).
    pub deletion: Option<DeletionId>,
    /// If endpoints and secrets [pass the denial](crate::PastDenial), those that do not. `None` if none of
    /// them passes, and for other causes than a denial or a failed part.
    pub withheld: Option<Names>,
    /// The only groups that an invalid model source holds back as a whole. `None` for all groups, and for other causes.
    #[doc(hidden)]
    pub groups: Option<Arc<[String]>>,
    /// The number of the group's assignments and secrets that do not follow the model.
    #[cfg_attr(
        not(feature = "metrics"),
        expect(dead_code, reason = "only a metric has this number")
    )]
    pub(crate) frozen: usize,
    /// The IDs of the nodes that are refused their secrets. Empty for other causes.
    pub(crate) refused_nodes: Vec<String>,
    /// `since` on the monotonic clock.
    began: Instant,
}

/// The kind of a [`Problem`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Cause {
    /// The model source cannot be read.
    SourceUnavailable,
    /// The content of the model source has an error.
    SourceInvalid,
    /// The model source reports no error, but has not confirmed its model for a minute.
    SourceSilent,
    /// The translator returned an error.
    TranslatorFailed,
    /// The translator, a gate or the cache panicked.
    Panicked,
    /// The translator or a gate passed the deadline, or such calls occupy all threads.
    TimedOut,
    /// A body is not a valid protobuf message.
    Malformed,
    /// The guard denied the deletion of most resources.
    MassDeletion,
    /// The guard denied the loss of most endpoints.
    EndpointLoss,
    /// The consistency checks denied a finding.
    Inconsistent,
    /// One of your gates denied the snapshot.
    GateDenied,
    /// A part of a [tracked](crate::tracked) translator failed, or a check denied it. The other changes are published.
    PartFailed,
    /// A part failed, and a function has handled its error. Nothing is held back, but the snapshot lacks this object.
    PartOmitted,
    /// One of your gates had [no verdict](GateError::no_verdict). The loop tries again.
    GateUnavailable,
    /// The group has nodes, but the translator returned [`NoSuchGroup`](crate::NoSuchGroup). The nodes get no further response.
    NoSuchGroup,
    /// The server refuses secrets to nodes of the group that could claim any group, and closes their streams.
    #[doc(hidden)]
    SecretsRefused,
    /// New authorities of a trust bundle wait for the end of a rollback or a rollout.
    #[doc(hidden)]
    TrustWithheld,
}

impl Problem {
    /// A problem that has lasted for `age`.
    pub(crate) fn new(
        cause: Cause,
        name: Arc<str>,
        reason: impl fmt::Display,
        age: Duration,
    ) -> Self {
        let now = Instant::now();
        let time = SystemTime::now();
        Self {
            cause,
            name,
            reason: LogLimit::cut(reason).into(),
            since: time.checked_sub(age).unwrap_or(time),
            deletion: None,
            withheld: None,
            groups: None,
            frozen: 0,
            refused_nodes: Vec::new(),
            began: now.checked_sub(age).unwrap_or(now),
        }
    }

    /// The problem of a group whose nodes the server refuses their secrets.
    #[doc(hidden)]
    #[must_use]
    pub fn of_refused_secrets(
        group: &str,
        nodes: Vec<String>,
        reason: &str,
        since: SystemTime,
        age: Duration,
    ) -> Self {
        Self {
            since,
            refused_nodes: nodes,
            ..Self::new(Cause::SecretsRefused, group.into(), reason, age)
        }
    }

    /// The problem of a group whose new authorities the cache withholds.
    pub(crate) fn of_withheld_trust(group: &str, reason: &str, since: SystemTime) -> Self {
        let age = since.elapsed().unwrap_or_default();
        Self {
            since,
            ..Self::new(Cause::TrustWithheld, group.into(), reason, age)
        }
    }

    /// The problem in a report; `None` if the group has the whole model.
    pub(crate) fn of(
        report: &PublishReport,
        frozen: &Frozen,
        name: impl FnOnce() -> Arc<str>,
    ) -> Option<Self> {
        let (cause, mut reason) = match &report.outcome {
            Outcome::Published { .. } | Outcome::Unchanged { .. } | Outcome::Valid => {
                first_of(Cause::PartFailed, &report.failed_parts)
                    .or_else(|| first_of(Cause::PartOmitted, &report.omitted_parts))?
            }
            outcome @ Outcome::NoSuchGroup => (Cause::NoSuchGroup, outcome.to_string()),
            Outcome::Denied(error) => denial(error, report.deletion.is_some()),
            Outcome::TranslateFailed(error) if error.is::<UnknownGroup>() => {
                (Cause::NoSuchGroup, error.to_string())
            }
            Outcome::TranslateFailed(error) => (Cause::TranslatorFailed, with_causes(&**error)),
            outcome @ Outcome::Panicked { .. } => (Cause::Panicked, outcome.to_string()),
            outcome @ (Outcome::TimedOut { .. } | Outcome::NotTried) => {
                (Cause::TimedOut, outcome.to_string())
            }
        };
        if cause == Cause::PartFailed && report.function_failed {
            reason.push_str("; the group gets no new private key while its own function fails");
        }
        // `Problem::new` cuts the end of a long text, so the error yields room to the causes. These have less than 500 bytes.
        if report.past_denial.is_some() && frozen.count > 0 {
            let error = cut_middle(&reason, MAX_REASONS_LEN - frozen.cause.len());
            reason = format!("{error}; {}", frozen.cause);
        }
        Some(Self {
            deletion: report.deletion,
            frozen: frozen.count,
            // After a denial, the status reads `None` as "all are frozen".
            withheld: match cause {
                Cause::PartFailed => Some(report.frozen.clone()),
                _ => (report.past_denial.as_ref()).map(|past| past.withheld.clone()),
            },
            ..Self::new(cause, name(), reason, report.times.total())
        })
    }

    /// The time that has passed [`since`](Self::since), on the monotonic clock.
    #[must_use]
    pub fn age(&self) -> Duration {
        self.began.elapsed()
    }

    /// Keeps the start of the group's previous problem, because the group still lacks that change. An omitted part
    /// holds nothing back, so it has its own start.
    pub(crate) fn continues(&mut self, previous: &Self) {
        let is_local = |cause| cause == Cause::PartOmitted;
        if self.cause == previous.cause || !(is_local(self.cause) || is_local(previous.cause)) {
            (self.since, self.began) = (previous.since, previous.began);
        }
    }
}

fn first_of(cause: Cause, all: &[impl fmt::Display]) -> Option<(Cause, String)> {
    if all.is_empty() {
        return None;
    }
    Some((cause, first_reasons(all, all.len())))
}

/// A guard that the user added as a gate has the same errors as the loop's own guard, but takes no confirmation.
fn denial(error: &GateError, is_by_guard: bool) -> (Cause, String) {
    let reason = error.reason();
    if !error.has_verdict() {
        (Cause::GateUnavailable, with_causes(error))
    } else if is_by_guard && let Some(deletion) = reason.downcast_ref::<MassDeletion>() {
        (Cause::MassDeletion, deletion.summary())
    } else if is_by_guard && let Some(loss) = reason.downcast_ref::<EndpointLoss>() {
        (Cause::EndpointLoss, loss.summary())
    } else if let Some(summary) = consistency::summary(error) {
        (Cause::Inconsistent, summary)
    } else if reason.is::<MalformedResource>() {
        (Cause::Malformed, error.to_string())
    } else {
        (Cause::GateDenied, with_causes(error))
    }
}

/// The assignments and secrets of a group that no longer follow the model, for the log and the metrics.
#[derive(Debug, Default)]
pub(crate) struct Frozen {
    pub(crate) count: usize,
    /// Which change freezes which of them.
    pub(crate) cause: String,
}

impl Frozen {
    /// `published` returns the snapshot that the group is served.
    pub(crate) fn of(report: &PublishReport, published: impl FnOnce() -> Option<Snapshot>) -> Self {
        if let Some(past) = &report.past_denial {
            return Self {
                count: past.withheld.total(),
                cause: past.causes.clone().unwrap_or_default(),
            };
        }
        if report.is_current() && !report.failed_parts.is_empty() {
            return Self {
                count: report.frozen.total(),
                cause: format!("failed parts freeze {}", report.frozen),
            };
        }
        if report.is_current() || matches!(report.outcome, Outcome::NoSuchGroup) {
            return Self::default();
        }
        let Some(snapshot) = published() else {
            return Self::default();
        };
        let sizes = [ENDPOINT, SECRET].map(|url| snapshot.set(&url).map_or(0, ResourceSet::len));
        Self {
            count: sizes.iter().sum(),
            cause: format!(
                "all are frozen: {}",
                LoggedFailure::of(&report.outcome).error
            ),
        }
    }
}

impl Cause {
    /// The causes that the loop finds, and reports in its metrics.
    #[cfg(feature = "metrics")]
    pub(crate) const ALL: [Self; 15] = [
        Self::SourceUnavailable,
        Self::SourceInvalid,
        Self::SourceSilent,
        Self::TranslatorFailed,
        Self::Panicked,
        Self::TimedOut,
        Self::Malformed,
        Self::MassDeletion,
        Self::EndpointLoss,
        Self::Inconsistent,
        Self::GateDenied,
        Self::PartFailed,
        Self::PartOmitted,
        Self::NoSuchGroup,
        Self::GateUnavailable,
    ];

    /// The name in JSON and in labels of metrics, such as `mass_deletion`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::SourceUnavailable => "source_unavailable",
            Self::SourceInvalid => "source_invalid",
            Self::SourceSilent => "source_silent",
            Self::TranslatorFailed => "translator_failed",
            Self::Panicked => "panicked",
            Self::TimedOut => "timed_out",
            Self::Malformed => "malformed",
            Self::MassDeletion => "mass_deletion",
            Self::EndpointLoss => "endpoint_loss",
            Self::Inconsistent => "inconsistent",
            Self::GateDenied => "gate_denied",
            Self::PartFailed => "part_failed",
            Self::PartOmitted => "part_omitted",
            Self::NoSuchGroup => "no_such_group",
            Self::GateUnavailable => "gate_unavailable",
            Self::SecretsRefused => "secrets_refused",
            Self::TrustWithheld => "trust_withheld",
        }
    }

    /// Whether the problem is that of a model source, and so affects all groups.
    #[must_use]
    pub const fn is_in_source(self) -> bool {
        matches!(
            self,
            Self::SourceUnavailable | Self::SourceInvalid | Self::SourceSilent
        )
    }
}
