use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use super::check::CheckCall;
use super::plan::{RolloutPlan, Step};
use super::state::{MAX_INHERITED, Report, Roll, Rollout, RolloutChange};
use super::turnover::{Attendance, Seats, Turnover};
use crate::clock::Clock;
use crate::configuration::ConfigId;
use crate::settings::Settings;

/// The time that the other replicas have for their first report.
const FIRST_REPORTS: Duration = Duration::from_secs(1);
const HEARTBEAT: Duration = Duration::from_secs(5);
/// A report that does not change for this time is from a replica that has stopped.
pub(crate) const EXPIRY: Duration = Duration::from_secs(15);
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The soak time lasts this much longer than the wait for a successor, so that the last health check includes the successor.
const LAST_CHECK: Duration = Duration::from_secs(1);
/// A judge runs at least every few seconds. After a longer pause, the process was stopped or its machine was suspended.
const PROCESS_PAUSE: Duration = Duration::from_secs(10);

/// Decides when a step passes or fails. It only uses the clock of its replica, so a restart repeats the times of the step.
#[derive(Debug)]
pub(crate) struct Judge {
    to: ConfigId,
    step: StepState,
    last_run: Duration,
    /// The last heartbeat of each other replica, and when it arrived.
    heartbeats: BTreeMap<u64, (u64, Duration)>,
    /// The report of this replica, and the sum of all reports.
    pub(crate) own: Report,
    pub(crate) total: Report,
}

#[derive(Debug, Default)]
struct StepState {
    number: usize,
    began: Duration,
    /// Set when the canaries have ACKed.
    soak_end: Option<Duration>,
    /// The last health check.
    check: Option<CheckCall>,
    seats: Seats,
    /// The time from which the roll of this replica is [original](Roll::is_original). `None` if it came later than the others.
    original_from: Option<Duration>,
    /// The last roll of each other replica. An earlier release removes them from the record whenever it writes.
    rolls: BTreeMap<u64, Roll>,
    /// The sum of the rolls of the live replicas, and whether each of them has one.
    roll: Roll,
    is_roll_complete: bool,
    /// The same with the seats of stopped replicas.
    turnover: Turnover,
    /// The lost canaries for whose successors the step waits.
    missing: usize,
    /// Whether all of them have had a successor. It can start late, so the step gets a second soak time.
    had_successors: bool,
}

/// The state of a step, for operators.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outlook {
    pub(crate) soak_ends: Option<SystemTime>,
    pub(crate) waits_for: Option<String>,
}

/// The nodes of this replica.
#[derive(Debug, Default)]
pub(crate) struct Observed {
    pub(crate) report: Report,
    /// The next nodes that can become canaries, each with its rank, by the changed resources to which they subscribe.
    pub(crate) candidates: BTreeMap<u64, (u64, String)>,
    /// Whether the decision store is unreachable.
    pub(crate) is_isolated: bool,
    /// Whether the step selects nodes by their attributes in groups that do not share the rollout.
    pub(crate) has_unaffected_canaries: bool,
    /// Whether further groups, and therefore canaries, can still join the rollout.
    pub(crate) is_open: bool,
    pub(super) attendance: Attendance,
}

impl Judge {
    /// Returns the judge in `slot`, or a new one if it belongs to another rollout.
    pub(crate) fn of<'a>(
        slot: &'a mut Option<Self>,
        rollout: &Rollout,
        now: Duration,
    ) -> &'a mut Self {
        let has_begun = || {
            rollout
                .reports
                .iter()
                .any(|(_, report)| report.is_original_in(rollout.step))
        };
        let step = |seats: Option<Seats>| StepState {
            number: rollout.step,
            began: now,
            original_from: (!has_begun()).then_some(now + FIRST_REPORTS),
            seats: seats.unwrap_or_else(|| Seats::new(now)),
            ..StepState::default()
        };
        let overtaken = slot.take_if(|judge| judge.to != rollout.to);
        let overtaken = overtaken.filter(|judge| judge.step.number == rollout.step);
        let judge = slot.get_or_insert_with(|| Self {
            to: rollout.to,
            step: step(overtaken.map(|judge| judge.step.seats.inherited())),
            last_run: now,
            heartbeats: BTreeMap::new(),
            own: Report::default(),
            total: Report::default(),
        });
        judge.skip_pause(now);
        if judge.step.number != rollout.step {
            judge.step = step(None);
        }
        let arrived = |(replica, report): &(u64, Report)| {
            let known = judge
                .heartbeats
                .get(replica)
                .filter(|(heartbeat, _)| *heartbeat == report.heartbeat);
            (*replica, known.copied().unwrap_or((report.heartbeat, now)))
        };
        judge.heartbeats = rollout.reports.iter().map(arrived).collect();
        judge
    }

    /// Whether no replica reports on the rollout.
    pub(crate) fn is_abandoned(&self, now: Duration) -> bool {
        let arrivals = self.heartbeats.values().map(|(_, arrived)| *arrived);
        arrivals
            .chain([self.step.began])
            .all(|at| now >= at + EXPIRY)
    }

    /// The next change of the rollout.
    ///
    /// A step passes when it is *answered* (all live replicas have reported, and fewer than a quorum of canaries NACK or are silent),
    /// *tested* (canaries have ACKed the changed resources that other nodes subscribe to), has [lost](super::turnover) no canary, and
    /// has soaked on each replica. Most checks for a failure need no complete reports, because further reports cannot undo it.
    pub(crate) fn judge(
        &mut self,
        rollout: &Rollout,
        observed: Observed,
        plan: &RolloutPlan,
        settings: &Settings,
        now: Duration,
    ) -> Option<RolloutChange> {
        let step = plan.through(rollout.step).last()?;
        let have_all_reported = self.add_up(rollout, &observed, plan, settings, now);
        let elapsed = self.elapsed(&observed, plan, now);
        let is_known = have_all_reported && elapsed >= FIRST_REPORTS;
        let is_refused = step.share().is_none() && self.do_all_labelled_nack();
        let soak_times = step
            .soak_time
            .saturating_mul(1 + u32::from(self.step.had_successors));
        let is_late = elapsed >= plan.timeout.saturating_add(soak_times);
        // Without the store, the labelled canaries of the other replicas are unknown.
        let is_final = is_refused && is_known && !observed.is_open && !observed.is_isolated;
        if let Some(failure) = self.failure(settings.quorum, is_final, is_late) {
            return Some(failure);
        }
        let Report {
            acked,
            waiting,
            is_soaking,
            coverage,
            ..
        } = self.total;
        let is_answered = is_known
            && !is_refused
            && waiting + self.total.nacked.len() < settings.quorum
            && (waiting == 0 || elapsed >= plan.timeout / 4);
        // A step that chooses its nodes drafts fewer than a quorum, because the operator did not choose these.
        let max_drafts = step
            .share()
            .map_or_else(|| settings.quorum.max(2) - 1, |_| settings.quorum);
        let can_draft = rollout.drafts() < max_drafts;
        let untested = coverage.untested();
        let is_tested =
            acked > 0 && (untested == 0 || (!can_draft && untested & coverage.nacked == 0));
        if !is_tested {
            self.step.soak_end = None;
        } else if is_answered {
            let end = now.saturating_add(step.soak_time);
            let end = self.step.soak_end.get_or_insert(end);
            if self.step.missing > 0 && !step.soak_time.is_zero() {
                *end = (*end).max(now + LAST_CHECK);
            }
        }
        if is_answered && is_tested && !is_soaking {
            return Some(if rollout.step + 1 >= plan.steps.len() {
                RolloutChange::Complete
            } else {
                RolloutChange::Pass(rollout.step)
            });
        }
        // The change may still be on its way to the groups of the chosen canaries.
        let are_chosen_unaffected = observed.has_unaffected_canaries
            && self.step.roll.labelled == 0
            && elapsed >= plan.timeout / 4;
        let has_canaries = acked > 0 || step.share().is_some() || are_chosen_unaffected;
        let helps = |(resources, _): &(&u64, _)| untested == 0 || *resources & untested != 0;
        let candidates = observed.candidates.iter().filter(helps);
        let candidate = match self.step.missing {
            _ if !is_answered => None,
            // A further canary would be the next one to crash.
            1.. => self.successor(rollout, step, &observed.attendance),
            0 if is_tested || !can_draft || !has_canaries => None,
            0 => candidates
                .map(|(_, candidate)| candidate)
                .min()
                .map(|(_, node)| node),
        };
        if let Some(node) = candidate.cloned() {
            let place = rollout.drafted.len();
            return Some(RolloutChange::Draft { place, node });
        }
        let mut reports = rollout.reports.iter();
        let is_stored = reports.any(|(by, report)| *by == settings.replica && *report == self.own);
        if is_stored {
            return None;
        }
        Some(RolloutChange::Report(settings.replica, self.own.clone()))
    }

    pub(crate) fn outlook(&self, clock: &Clock) -> Outlook {
        let step = &self.step;
        let names = self.step.turnover.names();
        let end = step.soak_end.filter(|_| step.missing == 0);
        Outlook {
            soak_ends: end.and_then(|end| clock.time_at(Duration::ZERO).checked_add(end)),
            waits_for: (step.missing > 0)
                .then(|| format!("successors of the lost canaries {names}")),
        }
    }

    /// Returns whether a health check must start now, for these canaries.
    pub(crate) fn start_check(&mut self, canaries: &BTreeSet<String>, now: Duration) -> bool {
        let is_due = self
            .step
            .soak_end
            .is_some_and(|end| match &self.step.check {
                None => true,
                Some(last) => {
                    last.has_passed()
                        && last.started < end
                        && now >= end.min(last.started + CHECK_INTERVAL)
                }
            });
        if is_due {
            self.step.check = Some(CheckCall::new(canaries.clone(), now));
        }
        is_due
    }

    /// The health check that started last has ended.
    pub(crate) fn checked(&mut self, result: Result<(), String>) {
        if let Some(check) = &mut self.step.check {
            check.result = Some(result);
        }
    }

    /// Takes a pause of the process out of the times of the step. No node could answer meanwhile, and no crash was noticed.
    fn skip_pause(&mut self, now: Duration) {
        let pause = now.saturating_sub(self.last_run);
        self.last_run = now;
        if pause < PROCESS_PAUSE {
            return;
        }
        self.step.began += pause;
        if let Some(end) = &mut self.step.soak_end {
            *end = end.saturating_add(pause);
        }
        for (_, arrived) in self.heartbeats.values_mut() {
            *arrived += pause;
        }
        // The pause can have caused a timeout within the health check, so the check runs again.
        self.step.check = None;
    }

    /// Updates the reports. Returns whether all live replicas have reported on this step.
    fn add_up(
        &mut self,
        rollout: &Rollout,
        observed: &Observed,
        plan: &RolloutPlan,
        settings: &Settings,
        now: Duration,
    ) -> bool {
        let step = &mut self.step;
        let mut own = observed.report.clone();
        let last = plan.through(rollout.step).last();
        let soak_time = last.map_or(Duration::ZERO, |step| step.soak_time);
        let check = step.check.take();
        step.check = check.and_then(|check| check.attended(&observed.attendance, now));
        own.step = rollout.step;
        own.drafted = Some(rollout.drafted.len());
        own.heartbeat = now.as_secs() / HEARTBEAT.as_secs();
        own.is_soaking = own.acked > 0 && !step.has_soaked(plan, now);
        let roll = own.roll.get_or_insert_default();
        roll.turnover = step.seats.count(&observed.attendance, soak_time, now);
        roll.is_original = step.original_from.is_some_and(|from| now >= from);
        let mut original = Turnover::default();
        if step.original_from.is_some() {
            original.add(&roll.turnover);
        }
        step.roll = roll.clone();
        step.is_roll_complete = true;
        self.total = own.clone();
        step.rolls
            .retain(|replica, _| self.heartbeats.contains_key(replica));
        for (other, report) in &rollout.reports {
            if *other == settings.replica {
                continue;
            }
            let roll = report.roll_in(rollout.step);
            step.rolls.extend(roll.map(|roll| (*other, roll.clone())));
        }
        // In a store that no other replica uses, the other reports are from earlier processes.
        let is_live = |(other, _): &&(u64, Report)| {
            let arrived = self.heartbeats.get(other).map(|(_, arrived)| *arrived);
            settings.is_shared
                && *other != settings.replica
                && arrived.is_some_and(|arrived| now < arrived + EXPIRY)
        };
        let mut is_complete = true;
        for (other, report) in rollout.reports.iter().filter(is_live) {
            is_complete &= report.step == rollout.step
                && report
                    .drafted
                    .is_none_or(|drafted| drafted == rollout.drafted.len());
            self.total.coverage.add(report.coverage);
            self.total.acked += report.acked;
            self.total.waiting += report.waiting;
            self.total.nacked.extend(report.nacked.iter().cloned());
            self.total.is_soaking |= report.is_soaking;
            if self.total.error.is_empty() {
                self.total.error.clone_from(&report.error);
            }
            let Some(roll) = step.rolls.get(other) else {
                step.is_roll_complete = false;
                continue;
            };
            step.roll.turnover.add(&roll.turnover);
            step.roll.labelled += roll.labelled;
            step.roll.labelled_nacks += roll.labelled_nacks;
        }
        step.count_missing(
            original,
            &observed.attendance,
            self.total.coverage.others != 0,
            now,
        );
        own.is_soaking |= step.missing > 0 && !soak_time.is_zero();
        self.total.is_soaking |= own.is_soaking;
        self.own = own;
        is_complete
    }

    /// The time that counts towards the timeout of the step.
    fn elapsed(&mut self, observed: &Observed, plan: &RolloutPlan, now: Duration) -> Duration {
        let canaries = self.total.acked + self.total.waiting + self.total.nacked.len();
        if canaries == 0 && observed.candidates.is_empty() && self.step.roll.turnover.is_general() {
            // A group without nodes cannot test a configuration, so the rollout pauses.
            self.step.began = now;
        }
        if observed.is_isolated {
            // An outage of the store is no reason for a timeout, or to ignore the other replicas. Health checks continue.
            self.step.began = self.step.began.max(now.saturating_sub(plan.timeout / 4));
            self.heartbeats.clear();
        }
        now.saturating_sub(self.step.began)
    }

    fn do_all_labelled_nack(&self) -> bool {
        let roll = &self.step.roll;
        let total = &self.total;
        roll.labelled > 0
            && roll.labelled_nacks == roll.labelled
            && (self.step.is_roll_complete || total.acked + total.waiting == 0)
    }

    /// The replacement of a labelled pod has the label too. That of another canary has a new rank, so the step must select it.
    fn successor<'a>(
        &self,
        rollout: &Rollout,
        step: &Step,
        nodes: &'a Attendance,
    ) -> Option<&'a String> {
        // The nodes of a stopped replica look new to the others, so its seats get no successors in this way.
        let turnover = &self.step.roll.turnover;
        let was_drawn =
            step.share().is_some() || rollout.drafted.iter().any(|node| turnover.has_lost(node));
        let is_due = was_drawn && turnover.needs_successor() && rollout.drafts() < MAX_INHERITED;
        self.step.seats.newcomer(nodes).filter(|_| is_due)
    }

    fn failure(&self, quorum: usize, is_refused: bool, is_late: bool) -> Option<RolloutChange> {
        let total = &self.total;
        let step = &self.step;
        let acked = total.acked;
        let waiting = total.waiting;
        let nacked = total.nacked.len();
        let error = &total.error;
        let turnover = &step.turnover;
        let by_nacks = |voters: usize, who: String| RolloutChange::Nacked {
            reason: format!("{who} NACKed: {error}"),
            voters: Some(voters.min(quorum)),
            cohort: None,
        };
        let check = step.check.as_ref();
        let reason = match check.and_then(CheckCall::error) {
            Some(reason) => format!("the health check failed: {reason}"),
            _ if nacked >= quorum => return Some(by_nacks(nacked, format!("{nacked} nodes"))),
            _ if is_refused => {
                return Some(by_nacks(nacked, "all labelled canaries".to_owned()));
            }
            _ if step.missing > 0 && turnover.is_flapping() => format!(
                "the canaries keep reconnecting, and the other nodes do not: {}",
                turnover.names()
            ),
            _ if !is_late => return None,
            _ if step.missing > 0 => format!(
                "timeout: the step lost {} of its canaries, and no successor has soaked: {}",
                step.missing,
                turnover.names()
            ),
            _ if check.is_some_and(|check| check.result.is_none()) => {
                "timeout: the health check did not return".to_owned()
            }
            _ if acked + waiting + nacked == 0 => "timeout: the step selects no node".to_owned(),
            _ if nacked == 0 => format!("timeout: {acked} nodes ACKed, {waiting} did not answer"),
            _ => format!(
                "timeout: {acked} nodes ACKed, {waiting} did not answer, {nacked} NACKed: {error}"
            ),
        };
        Some(RolloutChange::Fail(reason))
    }
}

impl StepState {
    /// `original` has the part of this replica.
    fn count_missing(
        &mut self,
        mut original: Turnover,
        nodes: &Attendance,
        has_others: bool,
        now: Duration,
    ) {
        for roll in self.rolls.values().filter(|roll| roll.is_original) {
            original.add(&roll.turnover);
        }
        self.turnover.clone_from(&self.roll.turnover);
        // The nodes of a stopped replica may have moved to an earlier release, which does not count them.
        if self.is_roll_complete {
            self.turnover.include(original, nodes);
        }
        self.seats.gather(&self.turnover, now);
        self.missing = self.turnover.missing(has_others);
        self.had_successors |= self.missing > 0 && self.turnover.has_successors(has_others);
    }

    fn has_soaked(&self, plan: &RolloutPlan, now: Duration) -> bool {
        self.soak_end.is_some_and(|end| match plan.health_check {
            Some(_) => {
                matches!(&self.check, Some(check) if check.has_passed() && check.started >= end)
            }
            None => now >= end,
        })
    }
}
