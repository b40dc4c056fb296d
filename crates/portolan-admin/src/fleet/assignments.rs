//! The configurations of the nodes whose group is rolled back or has a rollout.

use std::collections::HashMap;

use portolan_steering::Steering;

use super::listed_node::ListedNode;
use crate::api::{AssignmentJson, NodeRole, NodeState};
use crate::gaps::{Gap, GapKind};

/// By group: the assignment of its nodes, and that of single nodes.
#[derive(Debug, Default)]
pub(super) struct Assignments<'a>(
    HashMap<&'a str, (AssignmentJson, HashMap<String, AssignmentJson>)>,
);

impl<'a> Assignments<'a> {
    pub(super) fn new(gaps: &'a [Gap], steering: &Steering) -> Self {
        let is_steered = |gap: &&Gap| {
            matches!(
                gap.kind,
                GapKind::Rollback | GapKind::NoEarlierConfig | GapKind::Progress
            )
        };
        let groups = gaps.iter().filter(is_steered).filter_map(|gap| {
            let group = gap.group.as_deref()?;
            let placement = steering.placement(group)?;
            let others = match placement.canaries {
                Some(_) => NodeRole::Waiting,
                None => placement.until.map(|_| NodeRole::RolledBack)?,
            };
            let assignment = |configuration, step| AssignmentJson {
                configuration,
                role: if Some(configuration) == placement.canaries {
                    NodeRole::Canary
                } else {
                    others
                },
                step,
            };
            let nodes = steering.placed_nodes(group).into_iter();
            let nodes = nodes.map(|node| (node.id, assignment(node.config, Some(node.step))));
            Some((group, (assignment(placement.served, None), nodes.collect())))
        });
        Self(groups.collect())
    }

    pub(super) fn of<'b>(&'b self, node: &'b ListedNode) -> Option<&'b AssignmentJson> {
        if node.replica.is_some() || node.state == NodeState::Disconnected {
            return node.assigned.as_ref();
        }
        let (of_group, of_nodes) = self.0.get(node.group.as_deref()?)?;
        Some(of_nodes.get(&*node.id).unwrap_or(of_group))
    }
}
