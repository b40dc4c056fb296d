//! The memory of a judge about the current step: its times, its health check, and the sum of the rolls.
//!
//! Say the canaries ACK at 2 s, and the soak time is 12 s. The health check runs at 2 s, 7 s and 12 s, and a last time at 14 s. Only a
//! call that started at the end of the soak time or later completes it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::check::CheckCall;
use super::plan::RolloutPlan;
use super::starting::{Awaited, Stage};
use super::state::{NodeCounts, Rollout};
use super::turnover::{ConnectedNodes, Slots, Turnover};

/// The time that the other replicas have for their first report.
pub(super) const FIRST_REPORTS: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The soak time lasts this much longer than the wait for a successor, so that the last health check includes the successor.
const LAST_CHECK: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct StepState {
    pub(super) number: usize,
    /// The start of the timeout. It moves while the step pauses.
    pub(super) began: Duration,
    /// Set when the canaries have ACKed, and reset while a resource is untested. No health check starts without it.
    pub(super) soak_end: Option<Duration>,
    /// The last health check. Resetting it discards the result of a running call, and makes the next call due.
    pub(super) check: Option<CheckCall>,
    pub(super) slots: Slots,
    pub(super) awaited: Awaited,
    /// The time from which the node count of this replica is [original](NodeCounts::is_original). `None` if it came later than the others.
    original_from: Option<Duration>,
    /// The last node count of each other replica. An earlier release removes them from the record whenever it writes.
    counts_by_replica: BTreeMap<u64, NodeCounts>,
    /// The sum of the rolls of the live replicas, and whether each of them has one. A *roll* is the `NodeCounts` of one replica.
    pub(super) node_counts: NodeCounts,
    pub(super) is_roll_complete: bool,
    /// The turnover of `node_counts`, with the slots of stopped replicas.
    pub(super) turnover: Turnover,
    /// The lost canaries for whose successors the step waits.
    pub(super) missing: usize,
    /// Whether all of them have had a successor. It can start late, so the step gets a second soak time.
    pub(super) had_successors: bool,
}

impl StepState {
    pub(super) fn new(rollout: &Rollout, slots: Slots, now: Duration) -> Self {
        let mut original_from = Some(now + FIRST_REPORTS);
        for (_, report) in &rollout.reports {
            if report.is_original_in(rollout.step) {
                // The step began without this replica, whose nodes may have had their slots on another one.
                original_from = None;
            }
        }
        Self {
            number: rollout.step,
            began: now,
            original_from,
            slots,
            ..Self::default()
        }
    }

    /// Takes a pause of the process out of the times.
    pub(super) fn skip(&mut self, pause: Duration) {
        self.began += pause;
        if let Some(end) = &mut self.soak_end {
            *end = end.saturating_add(pause);
        }
        // The pause can have caused a timeout within the health check, so the check runs again.
        self.check = None;
    }

    /// Starts the soak time, or extends it while canaries are missing.
    pub(super) fn soak(&mut self, soak_time: Duration, now: Duration) {
        let mut end = self
            .soak_end
            .unwrap_or_else(|| now.saturating_add(soak_time));
        if self.waits_for_successors(soak_time) {
            end = end.max(now + LAST_CHECK);
        }
        self.soak_end = Some(end);
    }

    /// A step without a soak time does not watch its canaries.
    pub(super) fn waits_for_successors(&self, soak_time: Duration) -> bool {
        self.missing > 0 && !soak_time.is_zero()
    }

    pub(super) fn stage(&self, plan: &RolloutPlan, now: Duration) -> Stage {
        if self.has_soaked(plan, now) {
            Stage::Soaked
        } else if now >= self.began + FIRST_REPORTS {
            Stage::BeforeSoakEnd
        } else {
            Stage::FirstReports
        }
    }

    fn has_soaked(&self, plan: &RolloutPlan, now: Duration) -> bool {
        let Some(end) = self.soak_end else {
            return false;
        };
        if plan.health_check.is_none() {
            return now >= end;
        }
        let check = self.check.as_ref();
        check.is_some_and(|check| check.has_passed() && check.started >= end)
    }

    pub(super) fn is_check_due(&self, now: Duration) -> bool {
        let Some(end) = self.soak_end else {
            return false;
        };
        let Some(last) = &self.check else {
            return true;
        };
        // A call that runs or has failed is not repeated, and the one at the end of the soak time is the last.
        if !last.has_passed() || last.started >= end {
            return false;
        }
        now >= end.min(last.started + CHECK_INTERVAL)
    }

    /// The times at which the stage ends or the next health check is due. Some of them can have passed.
    pub(super) fn deadlines(&self) -> [Option<Duration>; 3] {
        let check = self.check.as_ref();
        [
            Some(self.began + FIRST_REPORTS),
            self.soak_end,
            check.map(|check| check.started + CHECK_INTERVAL),
        ]
    }

    /// Makes the node count original from now on, unless the step began without this replica.
    pub(super) fn assign_slots(&mut self, now: Duration) {
        self.original_from = self.original_from.map(|from| from.min(now));
    }

    pub(super) fn forget_void_check(&mut self, nodes: &ConnectedNodes, now: Duration) {
        if let Some(check) = &mut self.check {
            check.note_connected_nodes(nodes, now);
            if check.is_void(now) {
                self.check = None;
            }
        }
    }

    /// Completes the node count of this replica, and starts the sum with it. Each run calls it before `add_node_counts`.
    pub(super) fn count_nodes(
        &mut self,
        own: &mut NodeCounts,
        nodes: &ConnectedNodes,
        soak_time: Duration,
        now: Duration,
    ) {
        own.turnover = self.slots.count(nodes, soak_time, now);
        own.is_original = self.original_from.is_some_and(|from| now >= from);
        self.node_counts = own.clone();
        self.is_roll_complete = true;
    }

    pub(super) fn remember_rolls(&mut self, rollout: &Rollout, own_replica: u64) {
        for (replica, report) in &rollout.reports {
            if *replica != own_replica
                && let Some(node_counts) = report.node_counts_in(rollout.step)
            {
                self.counts_by_replica.insert(*replica, node_counts.clone());
            }
        }
    }

    /// Forgets the rolls of the replicas whose heartbeat the judge does not know.
    pub(super) fn retain_rolls<T>(&mut self, heartbeats: &BTreeMap<u64, T>) {
        self.counts_by_replica
            .retain(|replica, _| heartbeats.contains_key(replica));
    }

    /// Adds the node count of a live replica to the sum.
    pub(super) fn add_node_counts(&mut self, replica: u64) {
        let Some(node_counts) = self.counts_by_replica.get(&replica) else {
            self.is_roll_complete = false;
            return;
        };
        self.node_counts.turnover.add(&node_counts.turnover);
        self.node_counts.labelled += node_counts.labelled;
        self.node_counts.labelled_nacks += node_counts.labelled_nacks;
    }

    /// Must run after all rolls were added. `has_others` is set if some nodes are no canaries.
    pub(super) fn count_missing(
        &mut self,
        own: &Turnover,
        nodes: &ConnectedNodes,
        has_others: bool,
        now: Duration,
    ) {
        self.turnover.clone_from(&self.node_counts.turnover);
        // Without all rolls, the nodes of a stopped replica may have moved to an earlier release, which does not count them.
        if self.is_roll_complete {
            self.turnover.include(self.original_turnover(own), nodes);
        }
        self.slots.gather(&self.turnover, now);
        self.missing = self.turnover.missing(has_others);
        if self.missing > 0 && self.turnover.has_successors(has_others) {
            self.had_successors = true;
        }
    }

    /// The sum of the replicas that began the step, even if they have stopped.
    fn original_turnover(&self, own: &Turnover) -> Turnover {
        let mut sum = Turnover::default();
        if self.original_from.is_some() {
            sum.add(own);
        }
        for node_counts in self.counts_by_replica.values() {
            if node_counts.is_original {
                sum.add(&node_counts.turnover);
            }
        }
        sum
    }
}
