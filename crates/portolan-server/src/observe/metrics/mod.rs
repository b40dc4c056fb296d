//! Metrics through the `metrics` facade. `docs/reference/metrics.md` describes them for users.
//!
//! Each series is registered when a stream first needs it, and its handle is stored. Requests and responses therefore
//! neither search the recorder nor allocate memory.

mod series;
mod starts;
mod stream;
mod table;

pub(super) use self::series::Series;
pub(crate) use self::starts::StartGauges;
pub(super) use self::stream::StreamMetrics;
pub(super) use self::table::RECORDER;

/// Counts a call that did not become a stream.
pub(super) fn not_opened(reason: &str) {
    // The first stream registers the help texts, and there may not have been one.
    table::NOT_OPENED.describe();
    table::NOT_OPENED.counter_of(&[reason]).increment(1);
}
