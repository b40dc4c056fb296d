use std::error::Error;
use std::{fmt, iter};

use portolan_core::internal::catch_panic;
use portolan_core::internal::text::cut_middle;

/// Ends a chain in which an error is its own source.
const MAX_CAUSES: usize = 32;

/// The number of reasons that a problem names, and their bytes together. A problem keeps 1,024 characters, and the rest of these
/// is for the separators and for `and N more`.
const MAX_REASONS: usize = 3;
pub(crate) const MAX_REASONS_LEN: usize = 990;

/// Returns the message of an error, followed by the causes that it does not already include.
#[must_use]
pub fn with_causes(error: &(dyn Error + 'static)) -> String {
    // `Display` and `source` are user code, and a panic here would end the publish loop.
    catch_panic(|| join(error))
        .unwrap_or_else(|panic| format!("formatting the error panicked: {panic}"))
}

fn join(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    for cause in iter::successors(error.source(), |&cause| cause.source()).take(MAX_CAUSES) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

/// Joins the first of `total` reasons. One alone can be a mere consequence, such as a listener whose invalid secret was left out.
pub(crate) fn first_reasons(reasons: &[impl fmt::Display], total: usize) -> String {
    let first = &reasons[..reasons.len().min(MAX_REASONS)];
    let mut texts = Vec::new();
    for reason in first {
        // Each reason keeps its end, which has the error.
        texts.push(cut_middle(&reason.to_string(), MAX_REASONS_LEN / first.len()).into_owned());
    }
    if total > first.len() {
        texts.push(format!("and {} more", total - first.len()));
    }
    texts.join("; ")
}
