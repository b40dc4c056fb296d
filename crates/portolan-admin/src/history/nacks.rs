//! Collects the present NACKs of a group's nodes, on all replicas.

use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, SystemTime};

use axum::extract::{Path, State};
use futures_util::future::join_all;
use portolan_core::TypeUrl;
use portolan_server::HoldingState;
use portolan_steering::ConfigId;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::Histories;
use super::nodes::of_replica;
use crate::api::{NackReasonJson, NodeVerdict};
use crate::groups::group_of;
use crate::replica::Scope;
use crate::reply::Json;
use crate::type_names::type_name;

/// The number of inspected nodes. Clients choose their messages, so each node can have another one.
const MAX_INSPECTED: usize = 32;
const MAX_NAMED_NODES: usize = 3;
const MAX_RESOURCES: usize = 100;
/// How long a busy stream can take to report its resources.
const PATIENCE: Duration = Duration::from_secs(2);

/// The nodes of one replica that NACK a type of one configuration with the same message. Replicas exchange this JSON, so a new field needs
/// a default.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct SeenNack {
    #[serde(rename = "type")]
    pub(super) type_name: String,
    /// The configuration that these nodes should have.
    pub(super) assigned: Option<ConfigId>,
    #[serde(flatten)]
    pub(super) message: NackReasonJson,
    /// The remaining fields describe the node that has NACKed longest.
    pub(super) resources: Vec<String>,
    #[serde(with = "crate::time")]
    pub(super) since: SystemTime,
    /// The time of the first NACK with this message.
    #[serde(with = "crate::time")]
    pub(super) message_since: SystemTime,
    #[serde(with = "crate::time")]
    pub(super) connected_at: SystemTime,
}

/// The stream that stands for all with the same NACK.
struct Sample {
    node: String,
    stream: u64,
    type_url: TypeUrl,
}

pub(super) async fn of_all_replicas(histories: &Histories, group: &str) -> Vec<SeenNack> {
    let others = histories.fleet.others(Scope::Fleet);
    let answers = others
        .iter()
        .map(|replica| of_replica::<Vec<SeenNack>>(replica, group, "nacks"));
    let own = get(State(histories.clone()), Path(group.to_owned()));
    let (Json(mut nacks), answers) = tokio::join!(own, join_all(answers));
    nacks.extend(answers.into_iter().flatten().flatten());
    nacks
}

/// Answers `GET /api/v1/groups/{name}/history/nacks` with the NACKs on this replica. Other replicas call it.
pub(super) async fn get(
    State(histories): State<Histories>,
    Path(name): Path<String>,
) -> Json<Vec<SeenNack>> {
    let reader = histories.clone();
    let nacks = histories
        .blocking
        .run(move || reader.own_nacks(&name))
        .await;
    let mut completed = Vec::new();
    for (position, (mut nack, sample)) in nacks.into_iter().enumerate() {
        let histories = &histories;
        completed.push(async move {
            if position < MAX_INSPECTED {
                nack.resources = histories.nacked_names(&sample, &nack.message.reason).await;
            }
            nack
        });
    }
    Json(join_all(completed).await)
}

impl Histories {
    /// Without their resources. The NACK with the most nodes comes first.
    fn own_nacks(&self, group: &str) -> Vec<(SeenNack, Sample)> {
        let status = self.fleet.xds.status();
        let assignments = self.assignments(group);
        let mut nodes = Vec::from_iter(status.nodes().filter(|node| group_of(node) == Some(group)));
        nodes.sort_unstable_by(|a, b| a.id().cmp(b.id()));
        let mut alike = BTreeMap::<_, Vec<_>>::new();
        for node in &nodes {
            for (stream, ty) in node.types() {
                let Some(rejection) = ty.rejection() else {
                    continue;
                };
                let reason = NodeVerdict::of_type(stream, ty, status.resource_types()).reason;
                let key = (
                    ty.type_url(),
                    assignments.of(node),
                    reason.unwrap_or_default(),
                );
                let streams = alike.entry(key).or_default();
                streams.push((rejection, node.id(), stream));
            }
        }
        let mut nacks = Vec::new();
        for ((type_url, assigned, reason), streams) in alike {
            let oldest = streams.iter().min_by_key(|(nack, ..)| nack.since());
            let Some(&(rejection, node, stream)) = oldest else {
                continue;
            };
            let mut ids = Vec::from_iter(streams.iter().map(|(_, id, _)| *id));
            ids.dedup();
            let named = ids.iter().take(MAX_NAMED_NODES);
            let nack = SeenNack {
                type_name: type_name(type_url).into_owned(),
                assigned,
                message: NackReasonJson {
                    reason,
                    nodes: named.map(ToString::to_string).collect(),
                    node_count: ids.len(),
                },
                resources: Vec::new(),
                since: rejection.since(),
                message_since: rejection.message_since(),
                connected_at: stream.connected_since(),
            };
            let sample = Sample {
                node: node.to_owned(),
                stream: stream.info().id(),
                type_url: type_url.clone(),
            };
            nacks.push((nack, sample));
        }
        nacks.sort_by_key(|(nack, _)| std::cmp::Reverse(nack.message.node_count));
        nacks
    }

    /// The resources of which at least one is invalid.
    async fn nacked_names(&self, sample: &Sample, message: &str) -> Vec<String> {
        let inspected = timeout(PATIENCE, self.fleet.xds.status().inspect(&sample.node)).await;
        let inspected = inspected.unwrap_or_default();
        let streams = inspected
            .iter()
            .filter(|found| found.stream == sample.stream);
        let types = streams.flat_map(|found| &found.holdings);
        let types = types.filter(|held| held.type_url == sample.type_url);
        let held = types.flat_map(|held| &held.resources);
        let nacked = held.filter(|held| held.state == HoldingState::Nacked);
        let mut names = Vec::from_iter(nacked.map(|held| held.name.as_str()));
        // A new node NACKs its whole first response, but the message usually names the invalid resources.
        let text = message.replace("\\n", " ").replace(": ", " ");
        let words = HashSet::<_>::from_iter(text.split([' ', ',', '\'', '"']));
        if names.iter().any(|name| words.contains(name)) {
            names.retain(|name| words.contains(name));
        }
        names.sort_unstable();
        names.truncate(MAX_RESOURCES);
        names.into_iter().map(str::to_owned).collect()
    }
}
