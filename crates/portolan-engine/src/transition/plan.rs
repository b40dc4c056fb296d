use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Name, ResourceSet, Snapshot, TypeUrl};

use super::context::Key;
use super::warming::NewCluster;
use crate::{Event, RemovalDelay, RemovalDelayEnd};

/// The state of a delayed removal, as an event reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RemovalDetails {
    pub(super) reason: RemovalDelay,
    pub(super) deadline: Option<Duration>,
}

/// The planner's decision for one turn.
#[derive(Debug)]
pub(crate) struct Plan {
    /// The publication without delayed updates and removals. The server uses it for replies as well as for changes.
    pub(crate) permitted: Snapshot,
    pub(crate) events: Vec<Event>,
    /// Unchanged resources that the client must answer again before a removal can follow.
    pub(crate) resends: Vec<Key>,
    /// If updates wait, the clusters to which the changed resources newly refer. A `KeptPlan` reviews only these.
    pub(super) new_clusters: BTreeMap<Name, NewCluster>,
}

impl Plan {
    /// A plan that delays nothing.
    pub(super) fn new(target: &Snapshot) -> Self {
        Self {
            permitted: target.clone(),
            events: Vec::new(),
            resends: Vec::new(),
            new_clusters: BTreeMap::new(),
        }
    }

    /// Permits `set` instead of the published set of a type.
    pub(super) fn permit(&mut self, url: &TypeUrl, set: ResourceSet) {
        if self.permitted.set(url).map(ResourceSet::id) != Some(set.id()) {
            self.permitted = self.permitted.with_sets([(url.clone(), set)]);
        }
    }

    pub(super) fn removal_delayed(&mut self, url: &TypeUrl, names: Vec<Name>, why: RemovalDelay) {
        if !names.is_empty() {
            self.events.push(Event::RemovalDelayed {
                type_url: url.clone(),
                names,
                reason: why,
            });
        }
    }

    pub(super) fn removal_waits(
        &mut self,
        url: &TypeUrl,
        names: Vec<Name>,
        details: RemovalDetails,
        now: Duration,
    ) {
        let limit = details.deadline.filter(|at| *at < Duration::MAX);
        self.events.push(Event::RemovalWaits {
            type_url: url.clone(),
            names,
            reason: details.reason,
            remaining: limit.map(|at| at.saturating_sub(now)),
        });
    }

    pub(super) fn removal_ended(&mut self, url: &TypeUrl, names: Vec<Name>, why: RemovalDelayEnd) {
        if !names.is_empty() {
            self.events.push(Event::RemovalDelayEnded {
                type_url: url.clone(),
                names,
                reason: why,
            });
        }
    }
}
