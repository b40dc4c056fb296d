//! The commands that concern many groups.

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use tokio::task::{spawn_blocking, yield_now};

use super::{Steering, SteeringError};
use crate::configuration::ConfigId;
use crate::coordinator::{BATCH, Joining};
use crate::driver::Driver;
use crate::fleet::order::{Order, Revision};
use crate::fleet::{
    CohortVerdict, FleetChange, FleetRollbackPreview, FleetStatus, GroupRollback, Unreadable,
};
use crate::registry::Groups;
use crate::store::StoreError;

impl Steering {
    /// The rollback of all groups, and the rollouts that groups share.
    #[must_use]
    pub fn fleet_status(&self) -> FleetStatus {
        self.groups.fleet.status()
    }

    /// Reports the effects of [`rollback_fleet`](Self::rollback_fleet) without changing anything. The time grows with the groups.
    ///
    /// # Errors
    /// No group of this replica has a configuration for the revision, or the time is in the future.
    pub fn preview_fleet_rollback(
        &self,
        to: &Revision,
    ) -> Result<FleetRollbackPreview, SteeringError> {
        Ok(self.plan_order(to)?.1)
    }

    /// Rolls all groups on all replicas back until [`release_fleet`](Self::release_fleet), and returns the effects on this replica.
    ///
    /// Each group gets the configuration that all its nodes had at the revision. If a replica does not have that one, running nodes
    /// keep their configuration and new nodes get none, with the hold [`NoEarlierConfig`](crate::HoldCause::NoEarlierConfig). This
    /// includes groups that start later, unless another group was rolled back to exactly their model. [`release`](Self::release) ends
    /// the rollback for one group.
    ///
    /// # Errors
    /// As for the [preview](Self::preview_fleet_rollback). Or the store failed, or another replica has stored a later command.
    pub async fn rollback_fleet(
        &self,
        to: Revision,
    ) -> Result<FleetRollbackPreview, SteeringError> {
        self.read_fleet().await;
        let steering = self.clone();
        let planned = self
            .groups
            .runtime
            .spawn(async { spawn_blocking(move || steering.plan_order(&to)).await });
        let planned = planned.await.and_then(|planned| planned);
        let (order, preview) =
            planned.map_err(|error| SteeringError::NotStored(StoreError::new(error)))??;
        let id = order.id;
        self.command_fleet(vec![FleetChange::Rollback(order)], Unreadable::Fails)
            .await?;
        let state = self.groups.fleet.state();
        let has_effect = state.rollback.as_ref().is_some_and(|order| order.id == id);
        has_effect
            .then_some(preview)
            .ok_or(SteeringError::Overruled)
    }

    /// Ends the rollback of all groups, and repeats the shared rollouts that failed. The nodes get the model **even if it was rolled
    /// back**, in steps if there is a plan. A group that had its own rollback until it is released stays rolled back.
    ///
    /// With replicas, each group gets the newest model that any of them has recorded. If replicas with empty disks have brought a revert,
    /// [release](Self::release) each reverted group first.
    ///
    /// It also discards the stored decisions of the fleet if they cannot be read.
    ///
    /// # Errors
    /// There is nothing to release, or the store failed.
    pub async fn release_fleet(&self) -> Result<(), SteeringError> {
        let fleet = &self.groups.fleet;
        self.read_fleet().await;
        let state = fleet.state();
        let release = state
            .rollback
            .iter()
            .map(|order| FleetChange::Release(order.id));
        let retries = state.failed().map(|cohort| FleetChange::Retry(cohort.id));
        let changes: Vec<_> = retries.chain(release).collect();
        if changes.is_empty() && fleet.outage().is_none() {
            return Err(SteeringError::NothingToRelease);
        }
        self.command_fleet(changes, Unreadable::IsDiscarded).await
    }

    /// Sends the resources again that a quorum across groups has quarantined, in all groups and on all replicas.
    ///
    /// # Errors
    /// There is no such quorum, or the store failed.
    pub async fn release_fleet_quarantine(&self) -> Result<(), SteeringError> {
        self.read_fleet().await;
        let is_shared = |driver: &Arc<Driver>| {
            let group = driver.group();
            let mut suspects = group.decisions().quarantine.0.iter();
            suspects.any(|suspect| suspect.shared.is_some())
        };
        let view = self.groups.fleet.view();
        if view.quorums.is_empty() && !self.groups.all().iter().any(is_shared) {
            return Err(SteeringError::NothingToRelease);
        }
        let change = FleetChange::ReleaseQuarantines(view.state.quarantine_releases + 1);
        self.command_fleet(vec![change], Unreadable::Fails).await
    }

    /// Stops a [shared rollout](FleetStatus::rollouts), and rolls the canaries of all its groups back.
    ///
    /// # Errors
    /// No such rollout is in progress, another replica has completed it, or the store failed.
    pub async fn cancel_shared_rollout(&self, id: ConfigId) -> Result<(), SteeringError> {
        let change = FleetChange::Fail {
            cohort: id,
            reason: self.cancellation(),
            tested: self.groups.fleet.tested(id),
            nacked_in: None,
        };
        self.end_cohort(id, change).await
    }

    /// Skips the remaining steps and checks of a [shared rollout](FleetStatus::rollouts).
    ///
    /// # Errors
    /// No such rollout is in progress, another replica has stopped it, or the store failed.
    pub async fn complete_shared_rollout(&self, id: ConfigId) -> Result<(), SteeringError> {
        self.end_cohort(id, FleetChange::Skip(id)).await
    }

    /// Lets new configurations join a cohort now, so that a command for one of their groups reaches all of them.
    pub(crate) async fn join_cohorts(&self) {
        let groups = Arc::clone(&self.groups);
        let joining = async move {
            groups.coordinator.pass(groups.all(), Joining::AtOnce).await;
            if groups.fleet.outage().is_none() {
                let _ = groups.fleet.sync(Unreadable::Fails).await;
            }
            refresh(&groups).await;
        };
        let _ = self.groups.runtime.spawn(joining).await;
    }

    pub(crate) async fn retry_cohort(&self, id: ConfigId) -> Result<(), SteeringError> {
        self.command_fleet(vec![FleetChange::Retry(id)], Unreadable::Fails)
            .await
    }

    async fn end_cohort(&self, id: ConfigId, change: FleetChange) -> Result<(), SteeringError> {
        let fleet = &self.groups.fleet;
        let completes = matches!(change, FleetChange::Skip(_));
        if fleet.state().running().all(|cohort| cohort.id != id) {
            return Err(SteeringError::NoRollout);
        }
        self.command_fleet(vec![change], Unreadable::Fails).await?;
        // The change has no effect if the rollout ended on another replica first.
        let has_effect = fleet.state().cohort(id).is_some_and(|cohort| {
            if completes {
                cohort.verdict == Some(CohortVerdict::Passed)
            } else {
                cohort.failure().is_some()
            }
        });
        has_effect.then_some(()).ok_or(SteeringError::RolloutEnded)
    }

    fn plan_order(&self, to: &Revision) -> Result<(Order, FleetRollbackPreview), SteeringError> {
        let fleet = &self.groups.fleet;
        let drivers = self.groups.all();
        let now = fleet.settings.clock.time();
        let unknown = || SteeringError::UnknownRevision(to.clone());
        let (label, time) = match to {
            Revision::Label(label) => (Some(label.clone()), now),
            // The clock of the caller can be a little ahead.
            Revision::Time(time) if time.duration_since(now).unwrap_or_default().as_secs() > 60 => {
                return Err(unknown());
            }
            Revision::Time(time) => (None, now.min(*time)),
        };
        let nanos = now
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_nanos();
        let mut order = Order {
            id: u64::try_from(nanos)
                .unwrap_or_default()
                .max(fleet.state().last_order().saturating_add(1)),
            label,
            time,
            requester: self.requester.as_deref().map(str::to_owned),
        };
        let pasts: Vec<_> = drivers.iter().map(|it| it.group().past()).collect();
        let resolver = fleet.resolver(order.clone(), &pasts);
        if order.label.is_some() {
            order.time = resolver.time_of_label().ok_or_else(unknown)?;
        }
        let mut preview = FleetRollbackPreview::default();
        for driver in drivers {
            let mut group = driver.group();
            let name = driver.name.clone();
            let Some(from) = group.rollout_target().or_else(|| group.served()) else {
                continue;
            };
            match group.resolve(&resolver) {
                Ok(to) if to == from => preview.unchanged += 1,
                Ok(to) => preview.changed.push(GroupRollback {
                    group: name,
                    from,
                    to,
                }),
                Err(reason) => preview.unavailable.push((name, reason)),
            }
        }
        let is_known = preview.unchanged > 0 || !preview.changed.is_empty();
        is_known.then_some((order, preview)).ok_or_else(unknown)
    }

    /// Reads the changes of other replicas. If the store fails, the command reports it.
    async fn read_fleet(&self) {
        if self.groups.fleet.outage().is_none() {
            let groups = Arc::clone(&self.groups);
            let reading = async move {
                let _ = groups.fleet.sync(Unreadable::Fails).await;
                run_pass(&groups).await;
            };
            let _ = self.groups.runtime.spawn(reading).await;
        }
    }

    /// The groups follow the changes before the write, so that an outage of the store delays no rollback on this replica.
    async fn command_fleet(
        &self,
        changes: Vec<FleetChange>,
        unreadable: Unreadable,
    ) -> Result<(), SteeringError> {
        let groups = Arc::clone(&self.groups);
        for change in changes {
            groups.fleet.decide(change, self.requester.clone());
        }
        // A caller that drops this future must not interrupt a write.
        let stored = self.groups.runtime.spawn(async move {
            refresh(&groups).await;
            let result = groups.fleet.sync(unreadable).await;
            refresh(&groups).await;
            result.map(drop)
        });
        let result = stored
            .await
            .unwrap_or_else(|error| Err(StoreError::new(error)));
        result.map_err(SteeringError::NotStored)
    }
}

async fn run_pass(groups: &Groups) {
    let coordinator = &groups.coordinator;
    coordinator.pass(groups.all(), Joining::Gathered).await;
}

/// Lets all groups follow the newest state.
async fn refresh(groups: &Groups) {
    run_pass(groups).await;
    for batch in groups.all().chunks(BATCH) {
        batch.iter().for_each(|driver| driver.change(|_| ()));
        yield_now().await;
    }
    run_pass(groups).await;
}
