use std::time::Duration;

use portolan_types::prost_types;

/// The longest duration that Envoy accepts: 292 years, whose nanoseconds fit into 63 bits.
#[doc(hidden)]
pub const MAX_DURATION_SECONDS: u64 = 9_223_372_035;

const LONGEST: Duration = Duration::from_secs(MAX_DURATION_SECONDS);

/// Converts a duration. One that Envoy does not accept becomes the longest one.
pub(super) fn duration(duration: Duration) -> prost_types::Duration {
    let duration = prost_types::Duration::try_from(duration.min(LONGEST));
    duration.expect("the longest duration has fewer than 2^63 seconds")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_stay_within_the_range_of_envoy() {
        let converted = duration(Duration::from_millis(1_500));
        assert_eq!((converted.seconds, converted.nanos), (1, 500_000_000));
        assert_eq!(
            duration(Duration::MAX).seconds,
            (i64::MAX - 999_999_999) / 1_000_000_000
        );
    }
}
