//! Decides whether a replica with a model accepts clients.

use std::time::Duration;

use portolan_translator::SourceState;

/// The number of steps that a replica can be behind. After a common outage, replicas reconnect one after the other.
const PATIENCE: u8 = 3;

/// The number of steps after a start in which other replicas take the clients. Envoy fails over within this time.
const START: u8 = 5;

#[derive(Debug)]
pub(super) struct Readiness {
    max_lag: Duration,
    steps_behind: u8,
    start_left: u8,
}

impl Readiness {
    pub(super) fn new(max_lag: Duration) -> Self {
        Self {
            max_lag,
            steps_behind: 0,
            start_left: START,
        }
    }

    /// Returns whether the replica is ready. `others` is the smallest lag of the other ready replicas.
    pub(super) fn step(
        &mut self,
        state: &SourceState,
        lag: Duration,
        others: Option<Duration>,
    ) -> bool {
        let is_behind = others.is_some_and(|others| lag.saturating_sub(others) > self.max_lag);
        self.steps_behind = match state {
            SourceState::Current => 0,
            // Clients can have a newer model, even if the replica that served it has failed.
            _ if self.steps_behind > PATIENCE => self.steps_behind,
            SourceState::Unavailable(_) if is_behind => self.steps_behind + 1,
            _ => 0,
        };
        let start_left = others.and_then(|_| self.start_left.checked_sub(1));
        self.start_left = start_left.unwrap_or(0);
        start_left.is_none() && self.steps_behind <= PATIENCE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first second of an outage in which the replica is not ready. `others` maps the time to their lag.
    fn outage(readiness: &mut Readiness, others: impl Fn(u64) -> Option<u64>) -> Option<u64> {
        let state = SourceState::Unavailable("timeout".into());
        let time = Duration::from_secs;
        (0..600).find(|&second| !readiness.step(&state, time(second), others(second).map(time)))
    }

    #[test]
    fn a_new_replica_waits_while_another_one_is_ready() {
        let (mut readiness, lag) = (Readiness::new(Duration::MAX), Duration::ZERO);
        let is_ready = |_: &u8| readiness.step(&SourceState::Current, lag, Some(lag));
        assert_eq!((0..9).find(is_ready), Some(START));
    }

    #[test]
    fn an_outage_of_all_replicas_moves_no_clients() {
        let mut readiness = Readiness::new(Duration::from_secs(5));
        assert_eq!(outage(&mut readiness, |_| None), None);
        let reconnects_first = |second| Some(if second < 597 { second } else { 0 });
        assert_eq!(outage(&mut readiness, reconnects_first), None);
    }

    #[test]
    fn a_replica_that_is_behind_is_not_ready_until_it_has_caught_up() {
        let mut readiness = Readiness::new(Duration::from_secs(5));
        assert!(readiness.step(&SourceState::Current, Duration::ZERO, None));
        assert_eq!(outage(&mut readiness, |_| Some(0)), Some(9));
        assert_eq!(outage(&mut readiness, |_| None), Some(0));
        assert!(!readiness.step(&SourceState::Invalid("empty".into()), Duration::MAX, None));
        assert!(readiness.step(&SourceState::Current, Duration::ZERO, None));
    }
}
