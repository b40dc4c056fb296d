use std::collections::BTreeMap;
use std::time::Duration;

use super::state::{Report, Rollout, RolloutChange};
use crate::config::ConfigId;
use crate::plan::RolloutPlan;
use crate::settings::Settings;

/// The time that the other replicas have for their first report.
const FIRST_REPORTS: Duration = Duration::from_secs(1);
const HEARTBEAT: Duration = Duration::from_secs(5);
/// A report that does not change for this time is from a replica that has stopped.
pub(crate) const EXPIRY: Duration = Duration::from_secs(15);
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Decides when a step passes or fails. It only uses the clock of its replica, so a restart repeats the times of the step.
#[derive(Debug)]
pub(crate) struct Judge {
    to: ConfigId,
    step: StepState,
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
    /// The start of the last health check, and its result.
    check: Option<(Duration, Option<Result<(), String>>)>,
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
}

impl Judge {
    /// Returns the judge in `slot`, or a new one if it belongs to another rollout.
    pub(crate) fn of<'a>(
        slot: &'a mut Option<Self>,
        rollout: &Rollout,
        now: Duration,
    ) -> &'a mut Self {
        let step = || StepState {
            number: rollout.step,
            began: now,
            ..StepState::default()
        };
        slot.take_if(|judge| judge.to != rollout.to);
        let judge = slot.get_or_insert_with(|| Self {
            to: rollout.to,
            step: step(),
            heartbeats: BTreeMap::new(),
            own: Report::default(),
            total: Report::default(),
        });
        if judge.step.number != rollout.step {
            judge.step = step();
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
    /// *tested* (canaries have ACKed the changed resources that other nodes subscribe to), and has soaked on each replica. The checks
    /// for a failure come first and need no complete reports, because further reports cannot undo a quorum of NACKs.
    pub(crate) fn judge(
        &mut self,
        rollout: &Rollout,
        observed: Observed,
        plan: &RolloutPlan,
        settings: &Settings,
        now: Duration,
    ) -> Option<RolloutChange> {
        let Observed {
            mut report,
            candidates,
            is_isolated,
            has_unaffected_canaries,
        } = observed;
        let step = plan.through(rollout.step).last()?;
        report.step = rollout.step;
        report.drafted = Some(rollout.drafted.len());
        report.heartbeat = now.as_secs() / HEARTBEAT.as_secs();
        report.is_soaking = report.acked > 0 && !self.step.has_soaked(plan, now);
        let have_all_reported = self.add_up(rollout, &report, settings.replica, now);
        let Report {
            acked,
            waiting,
            is_soaking,
            coverage,
            ..
        } = self.total;
        let nacked = self.total.nacked.len();
        if acked + waiting + nacked == 0 && candidates.is_empty() {
            // A group without nodes cannot test a configuration, so the rollout pauses.
            self.step.began = now;
        }
        if is_isolated {
            // An outage of the store is no reason for a timeout, or to ignore the other replicas. Health checks continue.
            self.step.began = self.step.began.max(now.saturating_sub(plan.timeout / 4));
            self.heartbeats.clear();
        }
        let elapsed = now.saturating_sub(self.step.began);
        let is_late = elapsed >= plan.timeout.saturating_add(step.soak_time);
        if let Some(reason) = self.failure(settings.quorum, is_late) {
            return Some(RolloutChange::Fail(reason));
        }
        let is_answered = have_all_reported
            && elapsed >= FIRST_REPORTS
            && waiting + nacked < settings.quorum
            && (waiting == 0 || elapsed >= plan.timeout / 4);
        // A step that chooses its nodes drafts fewer than a quorum, because the operator did not choose these.
        let max_drafts = step
            .share()
            .map_or_else(|| settings.quorum.max(2) - 1, |_| settings.quorum);
        let (can_draft, untested) = (rollout.drafts() < max_drafts, coverage.untested());
        let is_tested =
            acked > 0 && (untested == 0 || (!can_draft && untested & coverage.nacked == 0));
        if !is_tested {
            self.step.soak_end = None;
        } else if is_answered {
            self.step
                .soak_end
                .get_or_insert_with(|| now.saturating_add(step.soak_time));
        }
        let place = rollout.drafted.len();
        // The change may still be on its way to the groups of the chosen canaries.
        let is_spared = has_unaffected_canaries && elapsed >= plan.timeout / 4;
        let has_canaries = acked > 0 || step.share().is_some() || is_spared;
        let drafts = is_answered && !is_tested && can_draft && has_canaries;
        let helps =
            |(resources, _): &(u64, _)| drafts && (untested == 0 || resources & untested != 0);
        let candidate = candidates
            .into_iter()
            .filter(helps)
            .map(|(_, node)| node)
            .min();
        if is_answered && is_tested && !is_soaking {
            let is_last = rollout.step + 1 >= plan.steps.len();
            Some(if is_last {
                RolloutChange::Complete
            } else {
                RolloutChange::Pass(rollout.step)
            })
        } else if let Some((_, node)) = candidate {
            Some(RolloutChange::Draft { place, node })
        } else {
            let is_stored = rollout
                .reports
                .iter()
                .any(|(replica, stored)| *replica == settings.replica && *stored == report);
            (!is_stored).then_some(RolloutChange::Report(settings.replica, report))
        }
    }

    /// Returns whether a health check must start now.
    pub(crate) fn start_check(&mut self, now: Duration) -> bool {
        let is_due = self
            .step
            .soak_end
            .is_some_and(|end| match &self.step.check {
                None => true,
                Some((started, Some(Ok(())))) => {
                    *started < end && now >= end.min(*started + CHECK_INTERVAL)
                }
                Some(_) => false,
            });
        if is_due {
            self.step.check = Some((now, None));
        }
        is_due
    }

    /// The health check that started last has ended.
    pub(crate) fn checked(&mut self, result: Result<(), String>) {
        if let Some((_, outcome)) = &mut self.step.check {
            *outcome = Some(result);
        }
    }

    /// Updates the total. Returns whether all live replicas have reported on this step.
    fn add_up(&mut self, rollout: &Rollout, own: &Report, replica: u64, now: Duration) -> bool {
        (self.own, self.total) = (own.clone(), own.clone());
        let mut is_complete = true;
        for (other, report) in rollout
            .reports
            .iter()
            .filter(|(other, _)| *other != replica)
        {
            if self
                .heartbeats
                .get(other)
                .is_some_and(|(_, arrived)| now < *arrived + EXPIRY)
            {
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
            }
        }
        is_complete
    }

    fn failure(&self, quorum: usize, is_late: bool) -> Option<String> {
        let Report {
            acked,
            waiting,
            nacked,
            error,
            ..
        } = &self.total;
        let nacked = nacked.len();
        match &self.step.check {
            Some((_, Some(Err(reason)))) => Some(format!("the health check failed: {reason}")),
            _ if nacked >= quorum => Some(format!("{nacked} nodes NACKed: {error}")),
            _ if !is_late => None,
            Some((_, None)) => Some("timeout: the health check did not return".to_owned()),
            _ if acked + waiting + nacked == 0 => {
                Some("timeout: the step selects no node".to_owned())
            }
            _ if nacked == 0 => Some(format!(
                "timeout: {acked} nodes ACKed, {waiting} did not answer"
            )),
            _ => Some(format!(
                "timeout: {acked} nodes ACKed, {waiting} did not answer, {nacked} NACKed: {error}"
            )),
        }
    }
}

impl StepState {
    fn has_soaked(&self, plan: &RolloutPlan, now: Duration) -> bool {
        self.soak_end.is_some_and(|end| match plan.health_check {
            Some(_) => matches!(self.check, Some((started, Some(Ok(())))) if started >= end),
            None => now >= end,
        })
    }
}
