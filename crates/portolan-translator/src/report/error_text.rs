use std::error::Error;
use std::iter;
use std::sync::Arc;

/// The message of an error, with the causes that it does not contain already.
pub(crate) fn with_causes(error: &(dyn Error + 'static)) -> Arc<str> {
    let mut text = error.to_string();
    for cause in iter::successors(error.source(), |&cause| cause.source()) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text.into()
}
