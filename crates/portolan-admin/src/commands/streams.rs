//! The commands that act on the open streams of this replica.

use std::collections::{BTreeMap, HashSet};

use portolan_server::{NodeStatus, StreamStatus, TypeStatus};

use super::CommandContext;
use super::plan::{Plan, nothing_to_do};
use super::request::{Arguments, Command};
use crate::api::AffectedGroup;
use crate::groups::group_of;
use crate::reply::Problem;

impl CommandContext {
    /// Plans `end-delays` or `resend-nacked`. The action only reaches the node ids that the plan has counted.
    pub(super) fn plan_for_streams(
        &self,
        command: Command,
        arguments: &Arguments,
    ) -> Result<Plan, Problem> {
        let ends_delays = command == Command::EndDelays;
        let xds = self.fleet.xds.clone();
        let target = arguments.describe_target();
        let is_meant = |node: &NodeStatus| match &arguments.node {
            Some(id) => id == node.id(),
            None => arguments.covers(group_of(node).unwrap_or_default()),
        };
        let is_affected = |(_, ty): (&StreamStatus, &TypeStatus)| {
            if ends_delays {
                ty.transition().delayed_updates_len() + ty.transition().delayed_removals_len() > 0
            } else {
                ty.is_rejecting()
            }
        };
        let mut ids = HashSet::new();
        let mut groups = BTreeMap::<String, usize>::new();
        for node in xds.status().nodes() {
            if is_meant(&node) && node.types().any(is_affected) {
                ids.insert(node.id().to_owned());
                let group = group_of(&node).unwrap_or_default();
                *groups.entry(group.to_owned()).or_default() += 1;
            }
        }
        let (lack, summary) = if ends_delays {
            (
                "delayed update or removal",
                "End the delays of safe transitions for",
            )
        } else {
            ("NACK", "Re-send the NACKed resources to")
        };
        let nothing = nothing_to_do(format!("{target} has no {lack} on this replica"));
        if ids.is_empty() {
            self.check_group(arguments)?;
            if let Some(id) = &arguments.node
                && xds.status().node(id).is_none()
            {
                let text = format!("{target} is not connected to this replica");
                return Err(Problem::not_found(text));
            }
            return Err(nothing);
        }
        let groups = groups.into_iter().map(|(name, nodes)| AffectedGroup {
            name,
            effect: format!("nodes with a {lack}: {nodes}"),
        });
        let nodes = ids.len();
        let group = arguments.group.clone();
        let action = move |_| async move {
            let streams = if ends_delays {
                // Clients choose their ids, so a stream of another group can have the same one.
                xds.end_delays(|stream| {
                    stream.node().is_some_and(|node| ids.contains(node.id()))
                        && (group.is_none() || stream.group() == group.as_deref())
                })
            } else {
                // This call selects by node and cannot check the group. A further re-send only repeats what a stream was sent before.
                xds.resend_nacked(|node| ids.contains(node.id()))
            };
            // The delays or NACKs can have ended since the plan was made.
            if streams == 0 { Err(nothing) } else { Ok(()) }
        };
        let mut plan = self.new_plan(format!("{summary} {target}"), groups.collect(), action);
        plan.report.nodes = nodes;
        let risk = "requests can fail, because routes no longer wait for their clusters";
        if ends_delays {
            plan.report.warnings.push(risk.to_owned());
        }
        plan.report.warnings.extend(self.only_this_replica());
        Ok(plan)
    }
}
