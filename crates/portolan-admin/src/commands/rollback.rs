//! Rolls one group or the whole fleet back.

use portolan_steering::Until;

use super::Desk;
use super::plan::{Affected, Plan, nothing_to_do};
use super::request::{Arguments, Signature};
use super::steering::problem;
use crate::reply::Problem;

impl Desk {
    pub(super) fn plan_rollback(&self, arguments: &Arguments) -> Result<Plan, Problem> {
        // Someone else's next change must not end a rollback by surprise.
        let until = arguments.until.unwrap_or(Until::Released);
        let Some(group) = arguments.group.clone() else {
            return Err(Problem::invalid("a rollback needs a group"));
        };
        let (steering, history) = (self.steering()?, self.histories.of(&group)?);
        let target = history.find(arguments.to.as_deref().unwrap_or("previous"))?;
        let (to, title, name) = (target.id, target.title(), arguments.describe_target());
        let status = steering
            .status(&group)
            .ok_or_else(|| Problem::unknown_group(&group))?;
        if status.served == to
            && status
                .rollback
                .is_some_and(|rollback| rollback.until == until)
        {
            return Err(nothing_to_do(format!(
                "{name} is already rolled back to {title}"
            )));
        }
        let preview = steering.preview_rollback(&group, to).map_err(problem)?;
        let credentials = preview.inline_credentials.iter().take(10);
        let mut warnings: Vec<_> = credentials
            .map(|resource| {
                format!("{resource} has an older inline credential, which may be revoked")
            })
            .collect();
        warnings.extend(
            target
                .denied
                .then(|| format!("{to} was itself rolled back before")),
        );
        warnings.extend(
            (status.model == to)
                .then(|| format!("{to} is the newest model, so this only freezes the group")),
        );
        let effect = match &status.rollout {
            Some(rollout) => format!("the rollout of {} ends, and all nodes get {to}", rollout.to),
            None => format!("from {} to {title}", history.served().title()),
        };
        // During a rollout, the canaries lose most.
        let canaries = status
            .rollout
            .and_then(|rollout| history.find(&rollout.to.to_string()).ok());
        let diff = canaries
            .unwrap_or_else(|| history.served())
            .difference_to(target);
        let groups = vec![Affected {
            name: group.clone(),
            effect,
        }];
        let action = move |_: Signature| async move {
            steering.rollback(&group, to, until).await.map_err(problem)
        };
        let mut plan = self.new_plan(
            format!("Roll {name} back to {title}, {}", end(until)),
            groups,
            action,
        );
        (plan.report.warnings, plan.report.diff, plan.report.to) = (warnings, Some(diff), Some(to));
        Ok(plan)
    }
}

fn end(until: Until) -> &'static str {
    match until {
        Until::ModelChanges => "until the model changes",
        _ => "until it is released",
    }
}
