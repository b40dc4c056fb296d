use std::error::Error;
use std::iter;

use portolan_core::internal::catch_panic;

/// Ends a chain in which an error is its own source.
const MAX_CAUSES: usize = 32;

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
