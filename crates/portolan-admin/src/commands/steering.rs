//! The commands that end a rollback, a rollout or a quarantine.

use futures_util::StreamExt as _;
use futures_util::stream::iter;
use portolan_core::LogLimit;
use portolan_steering::{GroupStatus, HoldCause, Steering, SteeringError};

use super::Desk;
use super::plan::{Affected, Plan, all_succeeded, fingerprint, nothing_to_do};
use super::request::{Arguments, Command, Signature};
use crate::reply::Problem;

/// The number of groups whose commands wait for the store at the same time.
const MAX_PARALLEL: usize = 64;
/// The holds that a release can end.
const RELEASED: [HoldCause; 4] = [
    HoldCause::Rollback,
    HoldCause::ReplicasDiffer,
    HoldCause::Restored,
    HoldCause::StoreFailed,
];

impl Desk {
    pub(super) fn plan_release(&self, arguments: &Arguments) -> Result<Plan, Problem> {
        let effect = |status: &GroupStatus| {
            let holds = RELEASED
                .iter()
                .flat_map(|cause| status.holds.iter().find(|hold| hold.cause == *cause));
            let hold = holds.into_iter().next()?;
            Some(format!(
                "gets the model {}; now: {} {}",
                status.model,
                hold.cause.name(),
                hold.reason
            ))
        };
        let (statuses, groups) = self.select(arguments, "rollback", effect)?;
        let summary = format!("Release {}", arguments.describe_target());
        let mut plan = self.plan_each(Command::Release, summary, groups)?;
        plan.report.expect = fingerprint(statuses.iter().map(|status| status.model));
        let is_denied =
            |status: &&GroupStatus| status.history.first().is_some_and(|model| model.is_denied);
        if let Some(GroupStatus { name, model, .. }) = statuses.iter().find(is_denied) {
            let warning = format!(
                "the model {model} of group {name:?} is still the one that was rolled back"
            );
            plan.report.warnings.push(warning);
        }
        if let [status] = &statuses[..] {
            let history = self.histories.of(&status.name)?;
            plan.report.diff = Some(history.served().difference_to(history.model()));
        }
        Ok(plan)
    }

    pub(super) fn plan_end_of_rollout(
        &self,
        command: Command,
        arguments: &Arguments,
    ) -> Result<Plan, Problem> {
        let completes = command == Command::CompleteRollout;
        let effect = |status: &GroupStatus| {
            let rollout = status.rollout.as_ref()?;
            let effect = match completes {
                true => format!("all nodes get {}", rollout.to),
                false => format!(
                    "the canaries return from {} to {}",
                    rollout.to, status.served
                ),
            };
            let (step, steps, acked, nacked) =
                (rollout.step, rollout.steps, rollout.acked, rollout.nacked);
            Some(format!(
                "{effect}; now in step {step} of {steps}, {acked} ACKed, {nacked} NACKed"
            ))
        };
        let (statuses, groups) = self.select(arguments, "rollout in progress", effect)?;
        let verb = if completes { "Complete" } else { "Cancel" };
        let summary = format!("{verb} the rollout in {}", arguments.describe_target());
        let mut plan = self.plan_each(command, summary, groups)?;
        let targets = || {
            statuses
                .iter()
                .filter_map(|status| Some(status.rollout.as_ref()?.to))
        };
        plan.report.expect = fingerprint(targets());
        let skipped = "the remaining steps and their checks are skipped";
        plan.report
            .warnings
            .extend(completes.then(|| skipped.to_owned()));
        if let ([status], Some(target)) = (&statuses[..], targets().next()) {
            let history = self.histories.of(&status.name)?;
            let (base, target) = (history.served(), history.find(&target.to_string()).ok());
            plan.report.diff = target.map(|target| match completes {
                true => base.difference_to(target),
                false => target.difference_to(base),
            });
        }
        Ok(plan)
    }

    pub(super) fn plan_release_of_quarantine(
        &self,
        arguments: &Arguments,
    ) -> Result<Plan, Problem> {
        let effect = |status: &GroupStatus| {
            let holds = status.holds.iter();
            let holds = holds
                .filter(|hold| matches!(hold.cause, HoldCause::Quarantine | HoldCause::Probing));
            let reasons: Vec<_> = holds.map(|hold| hold.reason.as_str()).collect();
            (!reasons.is_empty()).then(|| LogLimit::cut(reasons.join("; ")))
        };
        let (_, groups) = self.select(arguments, "quarantine", effect)?;
        let summary = format!(
            "Send the quarantined resources of {} again",
            arguments.describe_target()
        );
        self.plan_each(Command::ReleaseQuarantine, summary, groups)
    }

    pub(super) fn steering(&self) -> Result<Steering, Problem> {
        self.histories.steering.clone().ok_or_else(|| {
            Problem::unsupported("this control plane has no steering, so it has no rollbacks, rollouts and quarantines")
        })
    }

    /// The groups on which a command has an effect. Steering itself accepts a release without one.
    fn select(
        &self,
        arguments: &Arguments,
        lack: &str,
        effect: impl Fn(&GroupStatus) -> Option<String>,
    ) -> Result<(Vec<GroupStatus>, Vec<Affected>), Problem> {
        let steering = self.steering()?;
        let statuses = match &arguments.group {
            Some(group) => vec![
                steering
                    .status(group)
                    .ok_or_else(|| Problem::unknown_group(group))?,
            ],
            None => steering.statuses().collect(),
        };
        let selected = statuses.into_iter().filter_map(|status| {
            let (name, effect) = (status.name.clone(), effect(&status)?);
            Some((status, Affected { name, effect }))
        });
        let (statuses, groups): (Vec<_>, Vec<_>) = selected.unzip();
        match groups.is_empty() {
            true => Err(nothing_to_do(format!(
                "{} has no {lack}",
                arguments.describe_target()
            ))),
            false => Ok((statuses, groups)),
        }
    }

    /// A plan that gives the same command to each of these groups.
    fn plan_each(
        &self,
        command: Command,
        summary: String,
        groups: Vec<Affected>,
    ) -> Result<Plan, Problem> {
        let steering = self.steering()?;
        let names: Vec<_> = groups.iter().map(|group| group.name.clone()).collect();
        let action = move |_: Signature| async move {
            let commands = iter(names).map(move |name| give(steering.clone(), command, name));
            let mut results: Vec<_> = commands.buffer_unordered(MAX_PARALLEL).collect().await;
            // The command for one group ends a rollout that others share.
            if results.iter().any(|(_, result)| result.is_ok()) {
                results.retain(|(_, result)| !matches!(result, Err(SteeringError::NoRollout)));
            }
            let results = results
                .into_iter()
                .map(|(name, result)| (name, result.map_err(problem)));
            all_succeeded(results.collect())
        };
        Ok(self.new_plan(summary, groups, action))
    }
}

async fn give(
    steering: Steering,
    command: Command,
    group: String,
) -> (String, Result<(), SteeringError>) {
    let result = match command {
        Command::CancelRollout => steering.cancel_rollout(&group).await,
        Command::CompleteRollout => steering.complete_rollout(&group).await,
        Command::ReleaseQuarantine => steering.release_quarantine(&group).await,
        _ => steering.release(&group).await,
    };
    (group, result)
}

pub(super) fn problem(error: SteeringError) -> Problem {
    let text = LogLimit::cut(&error);
    match error {
        SteeringError::UnknownGroup(_) | SteeringError::UnknownConfig(_) => {
            Problem::not_found(text)
        }
        SteeringError::NoRollout => nothing_to_do(text),
        SteeringError::NotStored(_) => Problem::busy(text).with_code("not_stored"),
        _ => Problem::conflict(text),
    }
}
