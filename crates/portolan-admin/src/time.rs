use std::fmt::Display;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use portolan_cache::PastPublication;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serializer};

/// Writes a time in UTC with milliseconds, as in RFC 3339.
pub(crate) fn serialize<S: Serializer>(time: &SystemTime, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(&display(*time))
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<SystemTime, D::Error> {
    humantime::parse_rfc3339(&String::deserialize(from)?).map_err(D::Error::custom)
}

pub(crate) fn text(time: SystemTime) -> String {
    display(time).to_string()
}

pub(crate) fn published_at(publication: &PastPublication) -> Option<String> {
    publication.published().map(text)
}

fn display(time: SystemTime) -> impl Display {
    // The format ends with the year 9999, but a certificate can contain any time.
    let last = UNIX_EPOCH + Duration::from_secs(253_402_300_799);
    humantime::format_rfc3339_millis(time.clamp(UNIX_EPOCH, last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_exactly_milliseconds() {
        let at = |nanos| text(UNIX_EPOCH + Duration::new(1_700_000_000, nanos));
        assert_eq!(at(0), "2023-11-14T22:13:20.000Z");
        assert_eq!(at(40_900_001), "2023-11-14T22:13:20.040Z");
        assert_eq!(at(999), "2023-11-14T22:13:20.000Z");
    }
}
