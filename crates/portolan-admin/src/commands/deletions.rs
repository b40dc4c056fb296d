//! Confirms the deletions that the guard has denied.

use std::collections::HashMap;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use portolan_cache::SnapshotCacheWriter;
use portolan_core::GroupKey;
use portolan_core::internal::LogLimit;
use portolan_translator::{ConfirmError, DeletionId, Publisher};

use super::CommandContext;
use super::plan::{Plan, all_succeeded, fingerprint, nothing_to_do};
use super::request::Arguments;
use crate::api::AffectedGroup;
use crate::reply::Problem;

/// A publisher, whatever its types are.
pub(super) trait Confirm: Send + Sync {
    /// Confirms a deletion in each of these groups.
    fn confirm(&self, deletions: Vec<(String, DeletionId)>) -> BoxFuture<'_, Result<(), Problem>>;

    /// Waits until the loop has processed every model from before this call.
    fn flush(&self) -> BoxFuture<'_, ()>;
}

impl<M, K> Confirm for (Publisher<M, K>, SnapshotCacheWriter<K>)
where
    M: Send + Sync + 'static,
    K: GroupKey,
{
    fn confirm(&self, deletions: Vec<(String, DeletionId)>) -> BoxFuture<'_, Result<(), Problem>> {
        let (publisher, groups) = self;
        let keys = groups.groups().into_iter();
        let mut keys: HashMap<_, _> = keys.map(|key| (groups.group_name(&key), key)).collect();
        let mut confirmations = Vec::new();
        for (name, id) in deletions {
            let key = keys.remove(&name);
            confirmations.push(async move {
                let result = match key {
                    Some(key) => publisher.confirm_deletion_with_id(&key, id).await,
                    None => Err(ConfirmError::UnknownGroup),
                };
                (name, result.map_err(problem))
            });
        }
        join_all(confirmations).map(all_succeeded).boxed()
    }

    fn flush(&self) -> BoxFuture<'_, ()> {
        self.0.flush().map(drop).boxed()
    }
}

fn problem(error: ConfirmError) -> Problem {
    match error {
        ConfirmError::OtherDeletion(_) => {
            Problem::conflict("nothing happened, because the newest model deletes other resources")
                .with_code("outdated")
        }
        ConfirmError::NothingDenied(_) => {
            nothing_to_do("the deletion no longer waits for a confirmation")
        }
        error => Problem::conflict(LogLimit::cut(error)),
    }
}

impl CommandContext {
    pub(super) fn plan_confirmation(&self, arguments: &Arguments) -> Result<Plan, Problem> {
        let (Some(confirm), Some(status)) = (
            self.commands
                .as_ref()
                .and_then(|commands| commands.confirm.clone()),
            &self.fleet.origins.publishing,
        ) else {
            let text = "the commands of this control plane have no publisher";
            return Err(Problem::unsupported(text));
        };
        let mut deletions = Vec::new();
        let mut groups = Vec::new();
        for problem in status.problems() {
            if let Some(id) = problem.deletion.filter(|_| arguments.covers(&problem.name)) {
                deletions.push((problem.name.to_string(), id));
                groups.push(AffectedGroup {
                    name: problem.name.to_string(),
                    effect: problem.reason.to_string(),
                });
            }
        }
        let target = arguments.describe_target();
        if deletions.is_empty() {
            self.check_group(arguments)?;
            return Err(nothing_to_do(format!(
                "no deletion in {target} waits for a confirmation"
            )));
        }
        let expect = fingerprint(deletions.iter().map(|(_, id)| id));
        let summary = format!("Publish the deletion that the guard denied in {target}");
        let mut plan = self.new_plan(summary, groups, |_| async move {
            confirm.confirm(deletions).await
        });
        plan.report.expect = expect;
        plan.report.warnings.extend(self.only_this_replica());
        Ok(plan)
    }

    /// Tells a misspelt group from one for which there is nothing to do.
    pub(super) fn check_group(&self, arguments: &Arguments) -> Result<(), Problem> {
        match arguments.group.as_ref().zip(self.histories.store.as_ref()) {
            Some((group, store)) if store.publications(group).is_none() => {
                Err(Problem::unknown_group(group))
            }
            _ => Ok(()),
        }
    }
}
