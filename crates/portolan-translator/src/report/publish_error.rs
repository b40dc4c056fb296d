use std::error::Error;
use std::fmt;
use std::sync::Arc;

use portolan_core::GroupKey;

use crate::Reports;
use crate::report::error_text::with_causes;

/// The maximum number of groups in the message of an error.
const MAX_LISTED: usize = 3;

/// The reason why [`Publisher::publish`](crate::Publisher::publish) did not publish a model for all groups.
///
/// Usually the translator has failed, or a gate has denied a snapshot. The affected groups keep their last configuration, so a running
/// control plane reports the error and continues:
///
/// ```
/// use portolan_translator::{PublishError, Publisher};
///
/// # struct Model;
/// async fn apply(publisher: &Publisher<Model, String>, model: Model) {
///     match publisher.publish(model).await {
///         Ok(_) => {}
///         Err(PublishError::NotPublished(reports)) => {
///             for (group, report) in reports.failed() {
///                 eprintln!("{group} lacks some or all changes (outcome: {})", report.outcome);
///             }
///         }
///         Err(error) => eprintln!("{error}"),
///     }
/// }
/// ```
///
/// `Debug` prints the message with its causes, because Rust uses `Debug` for an error that `main` returns. `{:#?}` prints all reports.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum PublishError<G: GroupKey> {
    /// The loop has ended.
    #[error(transparent)]
    Closed(#[from] Closed),
    /// The model was not published for at least one group, which keeps its last known good snapshot. The reports
    /// contain the reason for each [failed](Reports::failed) group, and also the groups that were published.
    ///
    /// A [tracked](crate::tracked) translator also fails if a stale host without a name holds a shared change of this call. That
    /// group's other changes are published, and the message of this error names the held one.
    #[error("{}", Failures(_0))]
    NotPublished(Reports<G>),
    /// The function of [`try_edit`](crate::Publisher::try_edit) returned this error. The model is unchanged.
    #[error(transparent)]
    EditFailed(Arc<dyn Error + Send + Sync>),
}

impl<G: fmt::Debug + GroupKey> fmt::Debug for PublishError<G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !f.alternate() {
            return f.write_str(&with_causes(self));
        }
        match self {
            Self::Closed(closed) => f.debug_tuple("Closed").field(closed).finish(),
            Self::NotPublished(reports) => f.debug_tuple("NotPublished").field(reports).finish(),
            Self::EditFailed(error) => f.debug_tuple("EditFailed").field(error).finish(),
        }
    }
}

/// The publish loop has ended: it was dropped, its task was aborted, or its runtime was shut down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the publish loop has ended")]
#[non_exhaustive]
pub struct Closed;

/// Lists the first failed groups, each with its reason.
struct Failures<'a, G>(&'a Reports<G>);

impl<G: GroupKey> fmt::Display for Failures<'_, G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not published for ")?;
        for (at, (group, report)) in self.0.failed().take(MAX_LISTED).enumerate() {
            let separator = if at == 0 { "" } else { "; for " };
            write!(f, "{separator}{group:?}: {}", report.failure())?;
        }
        match self.0.failed().count().saturating_sub(MAX_LISTED) {
            0 => Ok(()),
            1 => f.write_str("; and for 1 more group"),
            more => write!(f, "; and for {more} more groups"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Outcome, PublishReport, Revision};

    #[test]
    fn an_error_that_main_returns_prints_only_its_message() {
        let outcome = Outcome::TranslateFailed("no backend".into());
        let report = Arc::new(PublishReport::new(Revision::NONE.next(), outcome));
        let reports = Reports::new([(0_u8, report)].into_iter().collect());
        let error: Box<dyn Error> = PublishError::NotPublished(reports).into();
        assert_eq!(
            format!("{error:?}"),
            "not published for 0: translator failed: no backend"
        );
        assert!(format!("{error:#?}").contains("TranslateFailed"));
    }

    #[test]
    fn the_message_has_the_first_failed_groups_and_their_number() {
        let failed = |number: u8| {
            let outcome = Outcome::TranslateFailed(format!("no backend {number}").into());
            let report = PublishReport::new(Revision::NONE.next(), outcome);
            (number, Arc::new(report))
        };
        let message = |groups| {
            let reports = Reports::new((0..groups).map(failed).collect());
            PublishError::NotPublished(reports).to_string()
        };
        assert_eq!(
            message(1),
            "not published for 0: translator failed: no backend 0"
        );
        assert!(message(4).ends_with("; and for 1 more group"));
        let all = message(5);
        assert!(
            all.ends_with("; for 2: translator failed: no backend 2; and for 2 more groups"),
            "{all}"
        );
    }
}
