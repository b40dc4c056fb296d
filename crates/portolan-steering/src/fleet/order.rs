//! The command that rolls all groups back, and its target.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

/// An earlier state of all groups, see [`Steering::rollback_fleet`](crate::Steering::rollback_fleet).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Revision {
    /// The state after the model with this [label](crate::PastConfig::label). A group that this model did not change has an earlier label.
    Label(String),
    /// The configurations that the nodes had at this time, except for canaries.
    Time(SystemTime),
}

/// A time is written as in RFC 3339, in UTC and without fractions.
impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = match self {
            Self::Label(label) => return write!(f, "label {label:?}"),
            Self::Time(time) => time
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default()
                .as_secs(),
        };
        // Days since March 1 of the year 0, so that a leap day is the last one of its year.
        let (days, time) = (seconds / 86_400 + 719_468, seconds % 86_400);
        let (era, day) = (days / 146_097, days % 146_097);
        let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
        let day = day - (365 * year + year / 4 - year / 100);
        let month = (5 * day + 2) / 153;
        let (year, day) = (
            400 * era + year + month / 10,
            day - (153 * month + 2) / 5 + 1,
        );
        let (month, hour, minute, second) =
            ((month + 2) % 12 + 1, time / 3600, time / 60 % 60, time % 60);
        write!(
            f,
            "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z"
        )
    }
}

/// A rollback of all groups.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Order {
    /// The time of the command in nanoseconds, but greater than the ids of all earlier orders.
    pub(crate) id: u64,
    pub(crate) label: Option<String>,
    /// With a label, a time at which it was current, for the replicas that never had this label.
    pub(crate) time: SystemTime,
    pub(crate) requester: Option<String>,
}

impl Order {
    pub(crate) fn revision(&self) -> Revision {
        let label = self.label.clone();
        label.map_or(Revision::Time(self.time), Revision::Label)
    }

    pub(crate) fn since(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_nanos(self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_written_in_utc() {
        for (seconds, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_868_799, "2000-02-29T23:59:59Z"),
            (1_798_761_600, "2027-01-01T00:00:00Z"),
        ] {
            let time = Revision::Time(UNIX_EPOCH + Duration::from_secs(seconds));
            assert_eq!(time.to_string(), text);
        }
    }
}
