//! The value of `rollback --at`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::remote::{Failure, Remote};

#[derive(Clone, Copy, Debug)]
pub(super) enum PastTime {
    At(SystemTime),
    Ago(Duration),
}

impl PastTime {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        if let Ok(time) = humantime::parse_rfc3339(text) {
            return Ok(Self::At(time));
        }
        match humantime::parse_duration(text) {
            Ok(ago) if ago <= UNIX_EPOCH.elapsed().unwrap_or_default() => Ok(Self::Ago(ago)),
            _ => Err(
                "expected a time in UTC, such as 2026-01-31T14:05:00Z, or a duration, such as 15m",
            ),
        }
    }

    /// The time in RFC 3339. A duration counts back from the time of the control plane, because the history has the times of that clock.
    pub(super) async fn resolve(self, remote: &mut Remote) -> Result<String, Failure> {
        let time = match self {
            Self::At(time) => time,
            Self::Ago(ago) => {
                let now = remote.read_time().await?;
                now.checked_sub(ago).unwrap_or(UNIX_EPOCH).max(UNIX_EPOCH)
            }
        };
        Ok(humantime::format_rfc3339_millis(time).to_string())
    }
}
