//! The clock of the control plane. All times in its answers are from that clock, and the clock of this machine may differ.

use std::time::{Duration, Instant, SystemTime};

use http::{HeaderMap, header};

/// The header `Date` has whole seconds, and a server may reuse it for another second.
const PRECISION: Duration = Duration::from_secs(2);

/// The time of the control plane at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct RemoteClock {
    time: SystemTime,
    read_at: Instant,
}

impl RemoteClock {
    /// Returns `None` if the local clock agrees with a response that has just arrived. That clock is then more precise.
    pub(super) fn if_different(headers: &HeaderMap, local: SystemTime) -> Option<Self> {
        let date = headers.get(header::DATE)?.to_str().ok()?;
        let date = httpdate::parse_http_date(date).ok()?;
        if (date..date + PRECISION).contains(&local) {
            return None;
        }
        Some(Self {
            time: date + PRECISION / 4,
            read_at: Instant::now(),
        })
    }

    pub(super) fn now(&self) -> SystemTime {
        self.time + self.read_at.elapsed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_of_the_control_plane_counts_if_the_local_one_differs() {
        let headers = |date: &str| HeaderMap::from_iter([(header::DATE, date.parse().unwrap())]);
        let noon = headers("Sat, 31 Jan 2026 12:00:00 GMT");
        let at = |time| humantime::parse_rfc3339(&format!("2026-01-31T{time}Z")).unwrap();
        for local in ["09:00:00", "11:59:59", "12:00:02", "15:00:00"] {
            let now = RemoteClock::if_different(&noon, at(local)).unwrap().now();
            assert!((at("12:00:00")..at("12:30:00")).contains(&now), "{local}");
        }
        assert!(RemoteClock::if_different(&noon, at("12:00:01.5")).is_none());
        assert!(RemoteClock::if_different(&headers("noon"), at("09:00:00")).is_none());
    }
}
