use std::time::Duration;

use portolan_types::prost_types;

/// The longest duration that Envoy accepts: 292 years, whose nanoseconds fit into 63 bits.
pub const MAX_DURATION_SECONDS: u64 = 9_223_372_035;

const LONGEST: Duration = Duration::from_secs(MAX_DURATION_SECONDS);

/// Converts a duration for a field of Envoy's messages, such as a timeout.
///
/// ```
/// use std::time::Duration;
///
/// use portolan_resources::build;
///
/// let mut cluster = build::eds_cluster("web");
/// cluster.connect_timeout = Some(build::duration(Duration::from_millis(250)));
/// ```
///
/// The result is at most 292 years, because Envoy rejects a longer duration.
#[must_use]
pub fn duration(duration: Duration) -> prost_types::Duration {
    let duration = duration.min(LONGEST);
    // Neither cast wraps: the seconds are at most `MAX_DURATION_SECONDS`, and the nanoseconds below a billion.
    prost_types::Duration {
        seconds: duration.as_secs().cast_signed(),
        nanos: duration.subsec_nanos().cast_signed(),
    }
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
