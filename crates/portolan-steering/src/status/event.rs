use std::ops::Deref;
use std::sync::Arc;
use std::time::SystemTime;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A decision about a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Event {
    /// The time on the replica that decided.
    pub at: SystemTime,
    /// The kind of the decision.
    pub kind: EventKind,
    /// A description with the reason.
    pub text: String,
}

impl Event {
    /// Adds the author and the reason of a command, unless the text has them.
    pub(crate) fn requested(mut self, requester: Option<&str>) -> Self {
        if let Some(requester) = requester.filter(|it| !self.text.contains(it)) {
            self.text = format!("{}; requested by {requester}", self.text);
        }
        self
    }
}

/// The kind of an [`Event`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum EventKind {
    /// An operator rolled the group back, or the model returned to a configuration that was rolled back.
    RolledBack,
    /// The model changed, or an operator released the rollback.
    RollbackEnded,
    /// The first step of a rollout started.
    RolloutStarted,
    /// A step passed, and the next one started.
    StepPassed,
    /// The last step passed, or an operator skipped the steps.
    RolloutCompleted,
    /// A rollout failed or was cancelled, and the group was rolled back.
    RolloutFailed,
    /// A newer configuration replaced a rollout.
    RolloutOvertaken,
    /// A quorum of nodes NACKed a resource.
    Quarantined,
    /// A quarantined resource changed, or an operator released it.
    QuarantineEnded,
    /// An outdated command or record was dropped, or a newer release made a decision that this one does not know.
    Other,
}

impl EventKind {
    /// Whether the event only starts or continues a rollout. Its write needs no fsync, because its loss only makes a restart repeat a step.
    pub(crate) fn is_progress(self) -> bool {
        matches!(
            self,
            Self::RolloutStarted | Self::StepPassed | Self::RolloutOvertaken
        )
    }
}

/// The last events of a group, oldest first. Each decision copies the state of its group several times, so the copies share the list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct EventLog(Shared<Vec<StoredEvent>>);

impl EventLog {
    /// Appends the events, and keeps the last `limit`.
    pub(crate) fn append(&mut self, events: &[Event], limit: usize) {
        if events.is_empty() {
            return;
        }
        let mut all = Vec::with_capacity(self.len() + events.len());
        all.extend_from_slice(self);
        all.extend(events.iter().map(StoredEvent::of));
        all.drain(..all.len().saturating_sub(limit));
        self.0 = Shared(Arc::new(all));
    }
}

impl Deref for EventLog {
    type Target = [StoredEvent];

    fn deref(&self) -> &[StoredEvent] {
        &self.0.0
    }
}

/// An `Arc` that is stored as its value.
#[derive(Clone, Debug, Default)]
struct Shared<T>(Arc<T>);

impl<T: PartialEq> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0 == other.0
    }
}

impl<T: Serialize> Serialize for Shared<T> {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        T::serialize(&self.0, output)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Shared<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        T::deserialize(input).map(|value| Self(Arc::new(value)))
    }
}

/// An event in a record. A kind of a newer release is written back unchanged.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoredEvent {
    pub(crate) at: SystemTime,
    kind: StoredKind,
    text: Shared<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum StoredKind {
    Known(EventKind),
    Unknown(serde_json::Value),
}

impl StoredEvent {
    pub(crate) fn of(event: &Event) -> Self {
        Self {
            at: event.at,
            kind: StoredKind::Known(event.kind),
            text: Shared(Arc::new(event.text.clone())),
        }
    }

    pub(crate) fn event(&self) -> Event {
        let kind = match self.kind {
            StoredKind::Known(kind) => kind,
            StoredKind::Unknown(_) => EventKind::Other,
        };
        Event {
            at: self.at,
            kind,
            text: String::clone(&self.text.0),
        }
    }
}

#[cfg(feature = "metrics")]
pub(crate) const DECISIONS: &str = "portolan_steering_decisions_total";

/// Counts a decision that this replica stored.
#[cfg(feature = "metrics")]
pub(crate) fn count(kind: EventKind) {
    if let Ok(serde_json::Value::String(kind)) = serde_json::to_value(kind) {
        portolan_core::recording::counter!(DECISIONS, "kind" => kind).increment(1);
    }
}
