//! The configurations of the nodes whose group is rolled back or has a rollout.

use std::collections::HashMap;

use portolan_steering::Steering;

use super::listed_node::ListedNode;
use crate::api::{AssignmentJson, NodeRole, NodeState};
use crate::diagnoses::{Diagnosis, DiagnosisKind};

/// By group: the assignment of its nodes, and that of single nodes.
#[derive(Debug, Default)]
pub(super) struct AssignmentsByGroup<'a>(
    HashMap<&'a str, (AssignmentJson, HashMap<String, AssignmentJson>)>,
);

impl<'a> AssignmentsByGroup<'a> {
    pub(super) fn new(diagnoses: &'a [Diagnosis], steering: &Steering) -> Self {
        let is_steered = |diagnosis: &&Diagnosis| {
            matches!(
                diagnosis.kind,
                DiagnosisKind::Rollback | DiagnosisKind::NoEarlierConfig | DiagnosisKind::Progress
            )
        };
        let groups = diagnoses.iter().filter(is_steered).filter_map(|diagnosis| {
            let group = diagnosis.group.as_deref()?;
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
