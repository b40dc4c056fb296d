use std::sync::Arc;
use std::time::SystemTime;

use portolan_core::{Name, TypeUrl};
use portolan_engine::{Event, RemovalDelay, RemovalDelayEnd, StepAsideReason};

/// Maximum number of resources in a list.
const MAX_NAMED: usize = 16;

/// The delayed updates and removals of one type on a stream: see
/// [`Transitions::Safe`](crate::Transitions::Safe).
#[derive(Clone, Debug, Default)]
pub struct TransitionStatus {
    delayed_updates: Vec<DelayedUpdate>,
    delayed_updates_len: usize,
    delayed_removals: Vec<DelayedRemoval>,
    delayed_removals_len: usize,
    delayed_updates_expired: u64,
    delayed_removals_expired: u64,
    empty_clusters: u64,
    /// Behind a pointer, because most streams never have one.
    last_step_aside: Option<Arc<StepAside>>,
}

impl TransitionStatus {
    pub(super) fn event(&mut self, event: &Event) {
        match event {
            Event::UpdateDelayed {
                type_url,
                name,
                awaits,
            } => {
                self.delayed_updates_len += 1;
                if self.delayed_updates.len() < MAX_NAMED {
                    self.delayed_updates.push(DelayedUpdate {
                        name: name.clone(),
                        awaits: awaits.clone(),
                        since: SystemTime::now(),
                        unit: (type_url.clone(), name.clone()),
                        until: None,
                    });
                }
            }
            Event::UpdateWaits {
                name,
                unit_type,
                unit,
                awaits,
                remaining,
                ..
            } => {
                for delayed in self
                    .delayed_updates
                    .iter_mut()
                    .filter(|update| update.name == *name)
                {
                    delayed.awaits = awaits.clone();
                    delayed.unit = (unit_type.clone(), unit.clone());
                    delayed.until = remaining.and_then(|time| SystemTime::now().checked_add(time));
                }
            }
            Event::UpdateDelayEnded { name, ready, .. } => {
                self.delayed_updates_len = self.delayed_updates_len.saturating_sub(1);
                self.delayed_updates.retain(|delayed| delayed.name != *name);
                self.delayed_updates_expired += u64::from(!ready);
            }
            Event::SteppedAside { .. } => self.step_aside(event),
            Event::RemovalDelayed { names, reason, .. } => self.retain(names, *reason),
            Event::RemovalWaits {
                names,
                reason,
                remaining,
                ..
            } => {
                let until = remaining.and_then(|time| SystemTime::now().checked_add(time));
                for kept in &mut self.delayed_removals {
                    if names.contains(&kept.name) {
                        (kept.reason, kept.until) = (*reason, until);
                    }
                }
            }
            Event::RemovalDelayEnded { names, reason, .. } => {
                self.delayed_removals_len = self.delayed_removals_len.saturating_sub(names.len());
                self.delayed_removals
                    .retain(|kept| !names.contains(&kept.name));
                if *reason == RemovalDelayEnd::TimedOut {
                    self.delayed_removals_expired += names.len() as u64;
                }
            }
            Event::EmptyClusters { names, .. } => self.empty_clusters += names.len() as u64,
            _ => {}
        }
    }

    fn step_aside(&mut self, event: &Event) {
        if let Event::SteppedAside {
            name,
            awaits,
            reason,
            cause,
            ..
        } = event
        {
            self.last_step_aside = Some(Arc::new(StepAside {
                number: self.stepped_aside() + 1,
                name: name.clone(),
                awaits: awaits.clone(),
                reason: *reason,
                cause: cause.clone(),
                at: SystemTime::now(),
            }));
        }
    }

    fn retain(&mut self, names: &[Name], reason: RemovalDelay) {
        self.delayed_removals_len += names.len();
        let room = MAX_NAMED.saturating_sub(self.delayed_removals.len());
        let since = SystemTime::now();
        let named = names.iter().take(room).map(|name| DelayedRemoval {
            name: name.clone(),
            reason,
            since,
            until: None,
        });
        self.delayed_removals.extend(named);
    }

    /// The updates that are delayed until clusters are active, at most 16.
    #[must_use]
    pub fn delayed_updates(&self) -> &[DelayedUpdate] {
        &self.delayed_updates
    }

    /// The number of delayed updates.
    #[must_use]
    pub fn delayed_updates_len(&self) -> usize {
        self.delayed_updates_len
    }

    /// The removals that are delayed, at most 16.
    #[must_use]
    pub fn delayed_removals(&self) -> &[DelayedRemoval] {
        &self.delayed_removals
    }

    /// The number of delayed removals.
    #[must_use]
    pub fn delayed_removals_len(&self) -> usize {
        self.delayed_removals_len
    }

    /// The number of delayed updates that were sent before their cluster was active, because a time limit was reached or the
    /// server [stepped aside](Self::stepped_aside) for another reason.
    #[must_use]
    pub fn delayed_updates_expired(&self) -> u64 {
        self.delayed_updates_expired
    }

    /// The number of delayed removals that were sent although the client may still use the resource, because it did not
    /// answer for the maximum delay.
    #[must_use]
    pub fn delayed_removals_expired(&self) -> u64 {
        self.delayed_removals_expired
    }

    /// The number of clusters that lost all endpoints, or that became referenced while they had none.
    #[must_use]
    pub fn empty_clusters(&self) -> u64 {
        self.empty_clusters
    }

    /// The number of units that were sent before their clusters were active, whether or not they had been delayed. A unit counts
    /// for the type of its first changed resource.
    #[must_use]
    pub fn stepped_aside(&self) -> u64 {
        self.last_step_aside.as_ref().map_or(0, |last| last.number)
    }

    /// The last of [these units](Self::stepped_aside).
    #[must_use]
    pub fn last_step_aside(&self) -> Option<&StepAside> {
        self.last_step_aside.as_deref()
    }
}

/// A unit of changes that the server sent before its clusters were active. Requests for these clusters may have failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepAside {
    number: u64,
    name: Name,
    awaits: Option<Name>,
    reason: StepAsideReason,
    cause: Option<Name>,
    at: SystemTime,
}

impl StepAside {
    /// The first changed resource of the unit, or `*` if the server did not know the resources of a reconnecting client.
    #[must_use]
    pub fn name(&self) -> &Name {
        &self.name
    }

    /// A cluster that was not active, if one is known.
    #[must_use]
    pub fn awaits(&self) -> Option<&Name> {
        self.awaits.as_ref()
    }

    /// Why the unit did not wait.
    #[must_use]
    pub fn reason(&self) -> StepAsideReason {
        self.reason
    }

    /// The resource that was responsible, such as the replaced cluster.
    #[must_use]
    pub fn cause(&self) -> Option<&Name> {
        self.cause.as_ref()
    }

    /// When the unit was sent.
    #[must_use]
    pub fn at(&self) -> SystemTime {
        self.at
    }
}

/// A new, changed or removed resource that is delayed with its unit until a cluster is active.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelayedUpdate {
    name: Name,
    awaits: Name,
    since: SystemTime,
    unit: (TypeUrl, Name),
    until: Option<SystemTime>,
}

impl DelayedUpdate {
    /// Name of the resource.
    #[must_use]
    pub fn name(&self) -> &Name {
        &self.name
    }

    /// The resource that names the unit: its first listener, if it has one. All resources of a unit are sent together.
    #[must_use]
    pub fn unit(&self) -> &Name {
        &self.unit.1
    }

    /// The type of the resource that names the [unit](Self::unit).
    #[must_use]
    pub fn unit_type(&self) -> &TypeUrl {
        &self.unit.0
    }

    /// When the unit is sent at the latest. `None` if there is no limit: the client NACKed the cluster, or the maximum delay is
    /// `Duration::MAX`.
    #[must_use]
    pub fn until(&self) -> Option<SystemTime> {
        self.until
    }

    /// The cluster for which the unit may wait longest.
    #[must_use]
    pub fn awaits(&self) -> &Name {
        &self.awaits
    }

    /// When the delay began.
    #[must_use]
    pub fn since(&self) -> SystemTime {
        self.since
    }
}

/// A resource whose removal is delayed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelayedRemoval {
    name: Name,
    reason: RemovalDelay,
    since: SystemTime,
    until: Option<SystemTime>,
}

impl DelayedRemoval {
    /// Name of the resource.
    #[must_use]
    pub fn name(&self) -> &Name {
        &self.name
    }

    /// Why the removal is delayed. The NACKed resources are in [`TypeStatus::rejection`](crate::TypeStatus::rejection).
    #[must_use]
    pub fn reason(&self) -> RemovalDelay {
        self.reason
    }

    /// The end of a cluster's grace period and drain time. `None` for other types, and until the client has ACKed the change or
    /// removal of each resource that refers to the cluster.
    #[must_use]
    pub fn until(&self) -> Option<SystemTime> {
        self.until
    }

    /// When the delay began.
    #[must_use]
    pub fn since(&self) -> SystemTime {
        self.since
    }
}
