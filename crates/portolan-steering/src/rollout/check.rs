//! A call of the health check. It only says something about the change while its canaries are there: a check that waits for a
//! replaced pod, or cannot reach it, fails although the change is healthy. The [turnover](super::turnover) judges canaries that left.

use std::collections::BTreeSet;
use std::time::Duration;

use super::turnover::ConnectedNodes;

/// A call outlasts an absence of all its canaries for this time, so that a reconnection neither repeats it nor hides its error.
const RECONNECTION: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct CheckCall {
    pub(super) started: Duration,
    /// `None` while it runs.
    pub(super) result: Option<Result<(), String>>,
    canaries: BTreeSet<String>,
    /// Since when none of the canaries is connected.
    deserted: Option<Duration>,
}

impl CheckCall {
    pub(super) fn new(canaries: BTreeSet<String>, now: Duration) -> Self {
        Self {
            started: now,
            result: None,
            canaries,
            deserted: None,
        }
    }

    pub(super) fn note_connected_nodes(&mut self, nodes: &ConnectedNodes, now: Duration) {
        let is_attended = self
            .canaries
            .iter()
            .any(|canary| nodes.present.contains_key(canary));
        if is_attended {
            self.deserted = None;
        } else if self.deserted.is_none() {
            self.deserted = Some(now);
        }
    }

    /// Whether the canaries have left for good. Their successors then get a call of their own.
    pub(super) fn is_void(&self, now: Duration) -> bool {
        self.deserted
            .is_some_and(|since| now >= since + RECONNECTION)
    }

    pub(super) fn has_passed(&self) -> bool {
        matches!(self.result, Some(Ok(())))
    }

    /// The error, unless the absence of the canaries may have caused it.
    pub(super) fn error(&self) -> Option<&str> {
        match &self.result {
            Some(Err(error)) if self.deserted.is_none() => Some(error),
            _ => None,
        }
    }
}
