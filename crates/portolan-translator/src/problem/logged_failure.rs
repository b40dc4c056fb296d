use portolan_core::internal::LogPhrase;

use crate::Outcome;
use crate::deletion_guard::remedy::split_off_advice;
use crate::report::error_text::with_causes;

/// The reason why a model was not published, as the fields of a log event. See [`LogPhrase`] for why they are separate.
#[derive(Debug)]
pub(crate) struct LoggedFailure {
    /// `None` if the error itself names the stage that failed.
    pub(crate) outcome: Option<&'static str>,
    pub(crate) error: String,
    pub(crate) hint: Option<&'static str>,
}

impl LoggedFailure {
    pub(crate) fn of(outcome: &Outcome) -> Self {
        let hint = match outcome {
            Outcome::Denied(denial) if denial.has_verdict() => {
                let (error, advice) = split_off_advice(denial).unzip();
                return Self {
                    outcome: Some(LogPhrase::DeniedByGate.text()),
                    error: error.unwrap_or_else(|| with_causes(denial)),
                    hint: advice.map(LogPhrase::text),
                };
            }
            Outcome::TranslateFailed(error) => {
                return Self {
                    outcome: Some(LogPhrase::TranslatorFailed.text()),
                    error: with_causes(&**error),
                    hint: None,
                };
            }
            Outcome::TimedOut { .. } => {
                Some("if translations need longer, raise PublishLoopBuilder::with_deadline")
            }
            Outcome::NotTried => {
                Some("look for earlier translations that timed out and never returned")
            }
            _ => None,
        };
        Self {
            outcome: None,
            error: outcome.to_string(),
            hint,
        }
    }
}
