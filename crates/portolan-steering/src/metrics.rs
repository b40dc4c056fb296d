//! The metrics have no label for the group, because clients can choose their groups.

use std::sync::Weak;
use std::time::Duration;

use metrics::{describe_counter, describe_gauge, gauge};

use crate::event::DECISIONS;
use crate::groups::Groups;
use crate::steering::Steering;

const GROUPS: &str = "portolan_steering_groups";
const ROLLOUTS: &str = "portolan_steering_rollouts";
const QUARANTINED: &str = "portolan_steering_quarantined";

const INTERVAL: Duration = Duration::from_secs(5);

/// Updates the gauges.
pub(crate) async fn record(groups: Weak<Groups>) {
    describe_counter!(DECISIONS, "Decisions that this replica stored");
    describe_gauge!(
        GROUPS,
        "Groups that are rolled back, restored from the disk, or affected by an error of a store"
    );
    describe_gauge!(ROLLOUTS, "Rollouts in progress, by step");
    describe_gauge!(QUARANTINED, "Quarantined resources and virtual hosts");
    while let Some(groups) = groups.upgrade() {
        let mut steps = vec![
            0;
            groups
                .settings
                .plan
                .as_ref()
                .map_or(0, |plan| plan.steps.len())
        ];
        let (mut rolled_back, mut restored, mut failing, mut quarantined) = (0, 0, 0, 0);
        for status in (Steering { groups }).statuses() {
            rolled_back += u32::from(status.rollback.is_some());
            restored += u32::from(status.is_restored);
            failing += u32::from(!status.errors.is_empty());
            quarantined += status.quarantine.len();
            if let Some(rollouts) = status
                .rollout
                .and_then(|rollout| steps.get_mut(rollout.step - 1))
            {
                *rollouts += 1_u32;
            }
        }
        gauge!(GROUPS, "state" => "rolled_back").set(rolled_back);
        gauge!(GROUPS, "state" => "restored").set(restored);
        gauge!(GROUPS, "state" => "store_error").set(failing);
        gauge!(QUARANTINED).set(quarantined as f64);
        for (step, rollouts) in (1_usize..).zip(steps) {
            gauge!(ROLLOUTS, "step" => step.to_string()).set(rollouts);
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
