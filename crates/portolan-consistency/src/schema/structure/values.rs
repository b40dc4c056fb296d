//! Values whose type allows more than Envoy does: durations, ranges of addresses, and token buckets.

use super::body::{Body, NamedField};
use super::matches::{ADDRESS_PREFIX, is_ip};
use super::reporter::Reporter;

pub(super) const INLINE_BYTES: NamedField = NamedField("inline_bytes", 2);
pub(super) const INLINE_STRING: NamedField = NamedField("inline_string", 3);
pub(super) const MAX_TOKENS: NamedField = NamedField("max_tokens", 1);
pub(super) const FILL_INTERVAL: NamedField = NamedField("fill_interval", 3);

/// The messages in which Envoy rejects an invalid range. In others, it can skip the range.
pub(super) const STRICT_RANGES: [&str; 4] = [
    "envoy.config.rbac.v3.Permission",
    "envoy.config.rbac.v3.Principal",
    "envoy.extensions.filters.http.ip_tagging.v3.IPTagging.IPTag",
    "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager.InternalAddressConfig",
];

/// The messages whose token bucket needs [`MIN_FILL_INTERVAL`].
pub(super) const TIMED_BUCKETS: [&str; 4] = [
    "envoy.extensions.common.ratelimit.v3.LocalRateLimitDescriptor",
    "envoy.extensions.filters.http.local_ratelimit.v3.LocalRateLimit",
    "envoy.extensions.filters.listener.local_ratelimit.v3.LocalRateLimit",
    "envoy.extensions.filters.network.local_ratelimit.v3.LocalRateLimit",
];

/// In nanoseconds.
const MILLISECOND: i128 = 1_000_000;
const MIN_FILL_INTERVAL: i128 = 50 * MILLISECOND;

/// The content of a `DataSource`, unless the proxy reads it from a file or a variable.
pub(super) fn inline(source: Body<'_>) -> Option<&[u8]> {
    let content = source.message(INLINE_STRING);
    content
        .or_else(|| source.message(INLINE_BYTES))
        .map(Body::as_bytes)
}

pub(in crate::schema) fn duration(duration: Body<'_>, reporter: &mut Reporter<'_>) {
    const MAX_SECONDS: i64 = portolan_resources::internal::MAX_DURATION_SECONDS as i64;
    let (seconds, nanos) = duration.as_duration();
    if seconds < 0 || nanos < 0 {
        reporter.envoy("", "must not be negative", "use 0s or more");
    } else if seconds > MAX_SECONDS {
        let says = format!("must be at most {MAX_SECONDS}s (292 years), and is {seconds}s");
        reporter.envoy("", says, "use a shorter time; 0s turns most timeouts off");
    } else if nanos > 999_999_999 {
        let says = format!("must have at most 999999999 nanos, and has {nanos}");
        reporter.envoy("", says, "move the whole seconds to the field seconds");
    }
}

pub(super) fn range(range: Body<'_>, reporter: &mut Reporter<'_>) {
    let text = range.text(ADDRESS_PREFIX);
    // The schema requires an address, and the check of a listener reads the ranges of its filter chains.
    if text.is_empty() || is_ip(text) || reporter.parent.ends_with(".FilterChainMatch") {
        return;
    }
    let says = format!("must be an IP address, and is {text:?}");
    let remedy = "write only the address here, and the length in prefix_len";
    if STRICT_RANGES.contains(&reporter.parent) {
        reporter.envoy(ADDRESS_PREFIX.0, says, remedy);
    } else {
        reporter.warn(ADDRESS_PREFIX.0, says, remedy);
    }
}

pub(super) fn token_bucket(bucket: Body<'_>, reporter: &mut Reporter<'_>) {
    // A bucket without tokens has no timer.
    if bucket.number(MAX_TOKENS) == 0 || !TIMED_BUCKETS.contains(&reporter.parent) {
        return;
    }
    let remedy = "use a longer interval with more tokens, such as 100 per 1s instead of 1 per 10ms";
    // The schema requires more than 0s.
    match bucket.duration(FILL_INTERVAL) {
        Some(1..MILLISECOND) => {
            let says = "must be at least 50ms; Envoy reads less than 1ms as 0".to_owned();
            reporter.warn(FILL_INTERVAL.0, says, remedy);
        }
        Some(MILLISECOND..MIN_FILL_INTERVAL) => {
            reporter.envoy(FILL_INTERVAL.0, "must be at least 50ms", remedy)
        }
        _ => {}
    }
}
