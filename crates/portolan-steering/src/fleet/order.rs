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
        match self {
            Self::Label(label) => write!(f, "label {label:?}"),
            Self::Time(time) => write_utc(*time, f),
        }
    }
}

fn write_utc(time: SystemTime, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let seconds = time
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs();
    // Years start on March 1 here, so that a leap day is the last one of its year. The calendar repeats after an era of 400 years.
    let days_since_year_0 = seconds / 86_400 + 719_468;
    let era = days_since_year_0 / 146_097;
    let day_of_era = days_since_year_0 % 146_097;
    let year_of_era =
        (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    // From March on, each five months have 153 days.
    let months_since_march = (5 * day_of_year + 2) / 153;

    let year = 400 * era + year_of_era + months_since_march / 10;
    let month = (months_since_march + 2) % 12 + 1;
    let day = day_of_year - (153 * months_since_march + 2) / 5 + 1;
    let hour = seconds / 3600 % 24;
    let minute = seconds / 60 % 60;
    let second = seconds % 60;
    write!(
        f,
        "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z"
    )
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
        match &self.label {
            Some(label) => Revision::Label(label.clone()),
            None => Revision::Time(self.time),
        }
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
