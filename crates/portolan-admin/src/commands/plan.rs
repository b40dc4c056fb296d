//! The effect of a command, before and after it is carried out. A dry run and the command itself make the same plan. Only its action may
//! change anything.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use portolan_core::internal::LogLimit;
use portolan_steering::SteeringError;

use super::CommandContext;
use super::request::Signature;
use crate::api::{AffectedGroup, CommandReport};
use crate::groups::group_of;
use crate::reply::Problem;

/// The number of groups whose commands wait for the store at the same time.
pub(super) const MAX_PARALLEL: usize = 64;
/// The number of listed groups.
const MAX_GROUPS: usize = 100;

type Action = dyn FnOnce(Signature) -> BoxFuture<'static, Result<(), Problem>> + Send;

pub(super) struct Plan {
    pub(super) report: CommandReport,
    action: Box<Action>,
}

impl CommandContext {
    /// Starts a plan that affects all nodes of these groups.
    pub(super) fn new_plan<F>(
        &self,
        summary: String,
        mut groups: Vec<AffectedGroup>,
        action: impl FnOnce(Signature) -> F + Send + 'static,
    ) -> Plan
    where
        F: Future<Output = Result<(), Problem>> + Send + 'static,
    {
        groups.sort_by(|a, b| a.name.cmp(&b.name));
        let is_affected = |group: &str| {
            groups
                .binary_search_by(|known| known.name.as_str().cmp(group))
                .is_ok()
        };
        let nodes = self.fleet.xds.status().nodes();
        let nodes = nodes
            .filter(|node| group_of(node).is_some_and(is_affected))
            .count();
        let group_count = groups.len();
        groups.truncate(MAX_GROUPS);
        Plan {
            report: CommandReport {
                summary,
                groups,
                group_count,
                nodes,
                ..CommandReport::default()
            },
            action: Box::new(|signature| action(signature).boxed()),
        }
    }

    /// The warning for a command that other replicas do not follow.
    pub(super) fn only_this_replica(&self) -> Option<String> {
        let names = self.histories.other_replicas()?;
        Some(format!(
            "this command acts on one replica; repeat it on {names}"
        ))
    }
}

impl Plan {
    /// A person decides by a dry run, and the state can change while they read it.
    pub(super) fn check(&self, expected: Option<&str>) -> Result<(), Problem> {
        let found = self.report.expect.as_deref();
        let Some(expected) = expected.filter(|expected| Some(*expected) != found) else {
            return Ok(());
        };
        let found = found.unwrap_or("none");
        let expected = LogLimit::cut(expected);
        let text = format!(
            "nothing happened, because the id of the model, rollout, quarantine or deletion is now {found}, and not {expected:?}; look at the new one first"
        );
        Err(Problem::conflict(text).with_code("outdated"))
    }

    /// Carries the plan out, if it has a signature.
    pub(super) async fn finish(
        mut self,
        signature: Option<Signature>,
    ) -> Result<CommandReport, Problem> {
        if let Some(signature) = signature {
            (self.action)(signature).await?;
            self.report.done = true;
        }
        Ok(self.report)
    }
}

/// The `expect` for a set of ids. One id stands for itself, so that it can be copied from the page.
pub(super) fn fingerprint(ids: impl Iterator<Item = impl ToString>) -> Option<String> {
    let mut ids: Vec<_> = ids.map(|id| id.to_string()).collect();
    ids.sort_unstable();
    ids.dedup();
    if ids.len() < 2 {
        return ids.pop();
    }
    Some(digest(ids))
}

/// The `expect` for a set of texts.
pub(super) fn digest(mut texts: Vec<String>) -> String {
    texts.sort_unstable();
    let mut hasher = DefaultHasher::new();
    texts.hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

/// The error of a command that would have no effect.
pub(super) fn nothing_to_do(reason: impl std::fmt::Display) -> Problem {
    Problem::conflict(format!("nothing happened: {reason}")).with_code("nothing_to_do")
}

/// Combines the results of a command for several groups.
pub(super) fn all_succeeded(results: Vec<(String, Result<(), Problem>)>) -> Result<(), Problem> {
    let total = results.len();
    let mut failures = results
        .into_iter()
        .filter_map(|(group, result)| Some((group, result.err()?)));
    match failures.next() {
        None => Ok(()),
        Some((_, problem)) if total == 1 => Err(problem),
        Some((group, problem)) => {
            let failed = failures.count() + 1;
            Err(problem.with_prefix(&format!(
                "the command failed for {failed} of {total} groups, first for {group:?}"
            )))
        }
    }
}

pub(super) fn problem(error: SteeringError) -> Problem {
    let text = LogLimit::cut(&error);
    match error {
        SteeringError::UnknownGroup(_)
        | SteeringError::UnknownConfig(_)
        | SteeringError::UnknownRevision(_) => Problem::not_found(text),
        SteeringError::NotStored(_) => Problem::busy(text).with_code("not_stored"),
        SteeringError::Outdated(_) => {
            Problem::conflict(format!("nothing happened, because {text}")).with_code("outdated")
        }
        _ => Problem::conflict(text),
    }
}
