//! Counts the nodes of each configuration of a group, and their ACKs and NACKs, on all replicas.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use axum::extract::{Path, State};
use futures_util::future::join_all;
use portolan_server::NodeStatus;
use portolan_steering::ConfigId;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::{Histories, is_configuration};
use crate::api::{ConfigurationNodes, NodeState, NodeVerdict};
use crate::groups::group_of;
use crate::replica::{Replica, Scope};
use crate::reply::Json;

/// Operators read the history during outages, so it waits only briefly for another replica. After that, its nodes and NACKs are left out.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(1);

type Counts = BTreeMap<ConfigId, ConfigurationNodes>;

/// The connected nodes of a group.
pub(super) struct GroupNodes {
    /// One entry for each replica that answered.
    counts: Vec<Counts>,
    pub(super) uncounted_replicas: Vec<String>,
}

impl GroupNodes {
    pub(super) async fn count(histories: &Histories, group: &str) -> Self {
        let others = histories.fleet.others(Scope::Fleet);
        let answers = join_all(
            others
                .iter()
                .map(|replica| of_replica(replica, group, "nodes")),
        )
        .await;
        let Json(own) = get(State(histories.clone()), Path(group.to_owned())).await;
        let mut nodes = Self {
            counts: vec![own],
            uncounted_replicas: Vec::new(),
        };
        for (replica, answer) in others.iter().zip(answers) {
            match answer {
                Some(counts) => nodes.counts.push(counts),
                None => nodes.uncounted_replicas.push(replica.name().to_owned()),
            }
        }
        nodes
    }

    pub(super) fn of(&self, configuration: ConfigId) -> ConfigurationNodes {
        let mut sum = ConfigurationNodes::default();
        for nodes in self
            .counts
            .iter()
            .filter_map(|counts| counts.get(&configuration))
        {
            sum.assigned = sum.assigned.saturating_add(nodes.assigned);
            sum.acked = sum.acked.saturating_add(nodes.acked);
            sum.nacking = sum.nacking.saturating_add(nodes.nacking);
        }
        sum
    }
}

/// Reads a route below the history of a group from another replica.
pub(super) async fn of_replica<T: DeserializeOwned>(
    replica: &Replica,
    group: &str,
    route: &str,
) -> Option<T> {
    // A plus sign means a space only in a query.
    let group = String::from_iter(form_urlencoded::byte_serialize(group.as_bytes()));
    let path = format!(
        "/api/v1/groups/{}/history/{route}",
        group.replace('+', "%20")
    );
    let body = timeout(REPLICA_TIMEOUT, replica.get(&path)).await.ok()?;
    serde_json::from_slice(&body.ok()?).ok()
}

/// Answers `GET /api/v1/groups/{name}/history/nodes` with the nodes of this replica. Other replicas call it.
pub(super) async fn get(
    State(histories): State<Histories>,
    Path(name): Path<String>,
) -> Json<Counts> {
    let blocking = histories.blocking.clone();
    Json(blocking.run(move || histories.count_own_nodes(&name)).await)
}

/// The configuration that each node of a group should have on this replica.
pub(super) struct Assignments {
    served: Option<ConfigId>,
    exceptions: HashMap<String, Option<ConfigId>>,
}

impl Assignments {
    pub(super) fn of(&self, node: &NodeStatus) -> Option<ConfigId> {
        *self.exceptions.get(node.id()).unwrap_or(&self.served)
    }
}

impl Histories {
    fn count_own_nodes(&self, group: &str) -> Counts {
        let mut counts = Counts::new();
        let assignments = self.assignments(group);
        for node in self.fleet.xds.status().nodes() {
            if group_of(&node) == Some(group)
                && let Some(assigned) = assignments.of(&node)
            {
                let state = self.state_of_configuration(&node);
                let nodes = counts.entry(assigned).or_default();
                nodes.assigned += 1;
                nodes.acked += usize::from(state == NodeState::Latest);
                nodes.nacking += usize::from(state == NodeState::Nacking);
            }
        }
        counts
    }

    pub(super) fn assignments(&self, group: &str) -> Assignments {
        let served = self.served_id(group);
        let mut exceptions = HashMap::new();
        if let Some(steering) = &self.steering {
            for node in steering.keeping_nodes(group) {
                exceptions.insert(node.id, node.config);
            }
            for node in steering.placed_nodes(group) {
                exceptions.insert(node.id, Some(node.config));
            }
        }
        Assignments { served, exceptions }
    }

    fn served_id(&self, group: &str) -> Option<ConfigId> {
        if let Some(steering) = &self.steering
            && let Some(placement) = steering.placement(group)
        {
            return Some(placement.served);
        }
        let newest = self.store.as_ref()?.configurations(group)?.pop()?;
        Some(ConfigId::of(newest.snapshot()))
    }

    /// Ignores endpoints and secrets: they are no part of a configuration, so a rollback does not end their NACKs.
    fn state_of_configuration(&self, node: &NodeStatus) -> NodeState {
        let types = self.fleet.xds.status().resource_types();
        let mut worst = NodeState::Latest;
        for (stream, ty) in node.types() {
            if is_configuration(ty.type_url(), self.steering.as_ref()) {
                worst = worst.max(NodeVerdict::of_type(stream, ty, types).state);
            }
        }
        worst
    }
}
