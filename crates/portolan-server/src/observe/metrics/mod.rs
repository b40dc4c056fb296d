//! Metrics through the `metrics` facade. `docs/reference/metrics.md` describes them for users.
//!
//! Each series is registered when a stream first needs it, and its handle is stored. Requests and responses therefore
//! neither search the recorder nor allocate memory.

mod refusals;
mod series;
mod starts;
mod stream;
mod table;

pub(crate) use self::refusals::RefusalCounter;
pub(super) use self::series::Series;
pub(crate) use self::starts::StartGauges;
pub(super) use self::stream::StreamMetrics;
pub(super) use self::table::RECORDER;

/// Registers the series that do not depend on a stream, so that Prometheus knows of a server without clients.
pub(super) fn register_process() {
    table::BUILD_INFO.describe();
    let version = env!("CARGO_PKG_VERSION");
    table::BUILD_INFO.gauge_of(&[version]).set(1.0);
    refusals::register();
}

/// Counts a call that did not become a stream.
pub(super) fn not_opened(reason: &str) {
    // The first stream registers the help texts, and there may not have been one.
    table::NOT_OPENED.describe();
    table::NOT_OPENED.counter_of(&[reason]).increment(1);
}
