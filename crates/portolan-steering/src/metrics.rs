//! The metrics have no label for the group, because clients can choose their groups.

use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::{Duration, SystemTime};

use metrics::{describe_counter, describe_gauge, gauge};

use crate::event::DECISIONS;
use crate::groups::Groups;
use crate::hold::{Hold, HoldCause};
use crate::steering::Steering;

const GROUPS: &str = "portolan_steering_groups";
const HOLDS: &str = "portolan_steering_holds";
const HOLD_AGE: &str = "portolan_steering_hold_age_seconds";
const ROLLOUTS: &str = "portolan_steering_rollouts";
const QUARANTINED: &str = "portolan_steering_quarantined";

const INTERVAL: Duration = Duration::from_secs(1);

/// Updates the gauges.
pub(crate) async fn record(groups: Weak<Groups>) {
    describe_counter!(DECISIONS, "Decisions that this replica stored");
    describe_gauge!(
        GROUPS,
        "Groups that are rolled back, restored from the disk, or affected by an error of a store"
    );
    describe_gauge!(ROLLOUTS, "Rollouts in progress, by step");
    describe_gauge!(QUARANTINED, "Quarantined resources and virtual hosts");
    describe_gauge!(HOLDS, "Groups with a hold, by its cause");
    describe_gauge!(HOLD_AGE, "The age of the oldest hold, by its cause");
    while let Some(groups) = groups.upgrade() {
        let now = groups.settings.clock.time();
        let mut steps = vec![
            0;
            groups
                .settings
                .plan
                .as_ref()
                .map_or(0, |plan| plan.steps.len())
        ];
        let (mut rolled_back, mut restored, mut failing, mut quarantined) = (0, 0, 0, 0);
        let steering = Steering { groups };
        let holds = steering.holds();
        record_holds(&holds, now);
        // Only groups with a hold count in the other gauges.
        let held: BTreeSet<_> = holds.iter().map(|hold| &hold.group).collect();
        for status in held.into_iter().filter_map(|group| steering.status(group)) {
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
        drop(steering);
        tokio::time::sleep(INTERVAL).await;
    }
}

fn record_holds(holds: &[Hold], now: SystemTime) {
    for cause in HoldCause::ALL {
        let holds = holds.iter().filter(|hold| hold.cause == *cause);
        let groups: BTreeSet<_> = holds.clone().map(|hold| &hold.group).collect();
        let age = holds
            .filter_map(|hold| now.duration_since(hold.since).ok())
            .max();
        gauge!(HOLDS, "cause" => cause.name()).set(groups.len() as f64);
        gauge!(HOLD_AGE, "cause" => cause.name()).set(age.unwrap_or_default());
    }
}
