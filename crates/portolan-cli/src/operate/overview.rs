//! The state of the fleet that `portolan status` reads and judges.

use std::time::Duration;

use portolan::admin::api::{
    CommandRecord, CommandsJson, FleetJson, GroupJson, GroupRolloutJson, GroupsJson, NodeCounts,
    NodeJson, NodeState, PATIENCE, ProblemJson, SharedRolloutJson, StageJson, SteeredGroupJson,
    SteeringJson, TypeVerdictJson, UnmatchedNamesJson,
};
use serde::Serialize;
use serde_json::Value;

use super::Exit;
use crate::remote::{Failure, Remote};

/// The time within which a running client connects again.
const MAX_BACKOFF: Duration = Duration::from_secs(150);

/// The output of `--json`.
#[derive(Serialize)]
pub(super) struct FleetOverview {
    #[serde(flatten)]
    pub(super) fleet: FleetJson,
    pub(super) rollouts: Vec<ListedRollout>,
    fleet_rollback: Value,
    pub(super) groups: Vec<GroupJson>,
    pub(super) commands: Vec<CommandRecord>,
    /// Those of the node in `--node`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) types: Vec<TypeVerdictJson>,
    /// Also of the node in `--node`.
    #[serde(flatten)]
    pub(super) unmatched: UnmatchedNamesJson,
    pub(super) state: &'static str,
}

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum ListedRollout {
    Shared(SharedRolloutJson),
    Own {
        #[serde(flatten)]
        rollout: GroupRolloutJson,
        names: [String; 1],
        groups: usize,
    },
}

impl ListedRollout {
    /// The names of its first groups, and its stage.
    pub(super) fn names_and_stage(&self) -> (&[String], &StageJson) {
        match self {
            Self::Own { rollout, names, .. } => (names, &rollout.stage),
            Self::Shared(shared) => (&shared.names, &shared.stage),
        }
    }
}

impl FleetOverview {
    pub(super) async fn read(remote: &mut Remote) -> Result<Self, Failure> {
        let fleet = remote.read("fleet?fresh").await?;
        let steering: SteeringJson = remote.read("steering").await?;
        let of_fleet = steering.fleet.map(|fleet| (fleet.rollouts, fleet.rollback));
        let (shared, fleet_rollback) = of_fleet.unwrap_or_default();
        let shared = shared
            .into_iter()
            .filter(|rollout| rollout.failure.is_none());
        // A group in a shared rollout is already listed with that one.
        let is_own = |rollout: &GroupRolloutJson| rollout.shared.is_none();
        let own = steering.groups.into_iter();
        let own = own.filter(|group| group.rollout.as_ref().is_some_and(is_own));
        let rollouts = shared
            .map(ListedRollout::Shared)
            .chain(own.filter_map(own_rollout));
        // A control plane can lack these routes.
        let groups: GroupsJson = remote.read("groups").await.unwrap_or_default();
        let commands: CommandsJson = remote.read("commands").await.unwrap_or_default();
        Ok(Self {
            fleet,
            rollouts: rollouts.collect(),
            fleet_rollback,
            groups: groups.groups,
            commands: commands.log,
            types: Vec::new(),
            unmatched: UnmatchedNamesJson::default(),
            state: "",
        })
    }

    /// Removes all that does not concern the group, which has `problems` on this replica.
    pub(super) fn narrow(&mut self, group: &str, problems: Vec<ProblemJson>) {
        self.groups.retain(|steered| steered.name == group);
        let fleet = &mut self.fleet;
        fleet
            .nodes
            .retain(|node| node.description.group.as_deref() == Some(group));
        // A problem without groups concerns all. This replica's problems of the group are replaced by `problems`.
        fleet.problems.retain(|problem| {
            let is_elsewhere =
                problem.replica.is_some() && problem.groups.iter().any(|name| name == group);
            problem.group_count == 0 || is_elsewhere
        });
        fleet.problems.extend(problems);
        self.recount();
    }

    pub(super) fn recount(&mut self) {
        let mut summary = NodeCounts::default();
        for node in &self.fleet.nodes {
            summary.add(node.verdict.state, self.age(node), node.assigned.as_ref());
        }
        self.fleet.summary = summary;
    }

    /// The time since a node entered its state, by the clock of the control plane.
    pub(super) fn age(&self, node: &NodeJson<'_>) -> Duration {
        let age = self.fleet.generated_at.duration_since(node.verdict.since);
        age.unwrap_or_default()
    }

    /// A node that has disconnected was probably stopped. It only counts if it is being denied, or if no other node is left.
    pub(super) fn judge(&self) -> Exit {
        let FleetJson { summary, nodes, .. } = &self.fleet;
        let is_denied = |node: &NodeJson<'_>| node.denied && self.age(node) < MAX_BACKOFF;
        let is_lost = |node: &NodeJson<'_>| {
            node.verdict.state == NodeState::Disconnected
                && !node.denied
                && self.age(node) > PATIENCE
        };
        let mut replicas = self.fleet.other_replicas.iter();
        // If the list omits nodes, one of those can be connected.
        let are_all_lost =
            !nodes.is_empty() && self.fleet.omitted == 0 && nodes.iter().all(is_lost);
        if self.fleet.problems.iter().any(|problem| !problem.warning)
            || replicas.any(|replica| replica.error.is_some())
            || nodes.iter().any(is_denied)
            || are_all_lost
            || summary.nacking + summary.behind_over_30s > 0
        {
            Exit::Bad
        } else if summary.behind > 0 || !self.rollouts.is_empty() {
            Exit::Open
        } else {
            Exit::Good
        }
    }
}

pub(super) fn own_rollout(group: SteeredGroupJson) -> Option<ListedRollout> {
    Some(ListedRollout::Own {
        rollout: group.rollout?,
        names: [group.name],
        groups: 1,
    })
}
