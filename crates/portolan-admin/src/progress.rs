//! `GET /api/v1/progress`: how far the newest configurations have come, on all replicas.
//!
//! Unlike the list of the fleet, the answer is never from before the request, and changes of endpoints do not keep a node waiting.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::routing::get;
use futures_util::future::join_all;
use http::{HeaderMap, Uri};
use portolan_core::{Generation, LogLimit, ResourceTypes};
use portolan_server::{NodeStatus, StreamStatus, TypeStatus};
use portolan_steering::{ConfigId, HoldCause, Steering};

use crate::api::{NamedReason, NamedReasons, NodeState, NodeVerdict, ProgressJson};
use crate::fleet::Fleet;
use crate::groups::group_of;
use crate::history::{Histories, is_configuration};
use crate::query::Query;
use crate::replica::Scope;
use crate::reply::Json;

/// The number of listed entries of each kind.
const MAX_LISTED: usize = 20;

pub(crate) fn routes(fleet: Arc<Fleet>, histories: Histories) -> Router {
    Router::new()
        .route("/api/v1/progress", get(read))
        .with_state((fleet, histories))
}

impl NamedReasons {
    fn push(&mut self, name: &str, reason: &str) {
        self.count += 1;
        if self.first.len() < MAX_LISTED {
            let (name, reason) = (LogLimit::cut(name), LogLimit::cut(reason));
            self.first.push(NamedReason { name, reason });
        }
    }

    fn append(&mut self, other: Self) {
        self.count = self.count.saturating_add(other.count);
        self.first.extend(other.first);
        self.first.truncate(MAX_LISTED);
    }
}

async fn read(
    State((fleet, histories)): State<(Arc<Fleet>, Histories)>,
    headers: HeaderMap,
    uri: Uri,
) -> Json<ProgressJson> {
    let (scope, query) = (Scope::of(&headers), Query::of(&uri));
    let [group, node] = ["group", "node"].map(|name| query.get(name).map(String::from));
    let others = fleet.others(scope);
    let path = format!("/api/v1/progress?{}", uri.query().unwrap_or_default());
    let answers = join_all(others.iter().map(|replica| replica.get(&path))).await;
    let blocking = histories.blocking.clone();
    let read = move || ProgressJson::of(&fleet, &histories, group.as_deref(), node.as_deref());
    let mut progress = blocking.run(read).await;
    for (replica, answer) in others.iter().zip(answers) {
        let parse = |body: axum::body::Bytes| {
            serde_json::from_slice(&body).map_err(|error| error.to_string())
        };
        match answer.and_then(parse) {
            Ok(other) => progress.add(replica.name(), other),
            Err(reason) => progress.replicas.push(replica.name(), &reason),
        }
    }
    if scope == Scope::Fleet {
        progress.served.clear();
    }
    Json(progress)
}

impl ProgressJson {
    fn of(fleet: &Fleet, histories: &Histories, group: Option<&str>, node: Option<&str>) -> Self {
        let is_meant = |name: &str| group.is_none_or(|group| group == name);
        let (mut progress, mut changed) = (Self::default(), BTreeMap::new());
        let steering = histories.steering.as_ref();
        for stored in histories.store.iter().flat_map(|store| store.groups()) {
            if let Some((id, last)) = stored
                .configuration(steering)
                .filter(|_| is_meant(&stored.name))
            {
                changed.insert(stored.name.clone(), last.generation());
                progress.served.insert(stored.name.clone(), id);
            }
        }
        let status = fleet.xds.status();
        for status_of_node in status.nodes() {
            let of_node = group_of(&status_of_node).unwrap_or_default();
            if is_meant(of_node) && node.is_none_or(|id| id == status_of_node.id()) {
                progress.count(
                    &status_of_node,
                    changed.get(of_node).copied(),
                    status.resource_types(),
                    steering,
                );
            }
        }
        let gaps = node.is_none().then(|| fleet.origins.gaps());
        let gaps = gaps.iter().flatten();
        for gap in gaps.filter(|gap| group.is_none_or(|group| gap.concerns(group))) {
            let name = gap.group.as_deref().or(gap.source.as_deref());
            let name = name.unwrap_or_default();
            if gap.cause == HoldCause::Rollout.name() {
                progress.rolling_out.push(name, &gap.reason);
            } else if gap.kind.holds_configuration() {
                progress.held.push(name, &gap.reason);
            }
        }
        let steered = histories.steering.as_ref().zip(group);
        progress.configuration = steered.and_then(|(it, group)| Some(it.placement(group)?.served));
        progress
    }

    /// `changed` is the last publication that changed the configuration of the node's group.
    fn count(
        &mut self,
        node: &NodeStatus,
        changed: Option<Generation>,
        types: &ResourceTypes,
        steering: Option<&Steering>,
    ) {
        let is_open = |(_, ty): &(&StreamStatus, &TypeStatus)| {
            ty.is_rejecting() || is_configuration(ty.type_url(), steering)
        };
        let verdicts = node.types().filter(is_open);
        let worst = verdicts.map(|(stream, ty)| NodeVerdict::of_type(stream, ty, types));
        let worst = worst.max_by_key(|verdict| verdict.state);
        let has_settled = |stream: &StreamStatus| {
            let settled = stream.group_settlement().map(|last| last.generation());
            settled.is_some() && settled >= changed
        };
        // The answer to a response in flight can end a NACK.
        let is_resent =
            |(_, ty): (&StreamStatus, &TypeStatus)| ty.is_rejecting() && ty.is_pending();
        // With further sources, a stream has numbers of its own, and only its settlement has those of the group.
        let is_sent = |stream: &StreamStatus| {
            let has_group_numbers = stream.settlement() == stream.group_settlement();
            has_settled(stream) || (has_group_numbers && stream.generation() >= changed)
        };
        match worst.and_then(|worst| Some((worst.state, worst.reason?))) {
            Some((NodeState::Nacking, reason))
                if node.streams().iter().all(is_sent) && !node.types().any(is_resent) =>
            {
                self.nacked.push(node.id(), &reason);
            }
            Some((_, reason)) => self.waiting.push(node.id(), &reason),
            None if node.streams().iter().all(has_settled) => self.acked += 1,
            None => {
                // The node can also wait for a type that is no part of the configuration, such as secrets.
                let reason = NodeVerdict::of_node(node, types).reason;
                let other = "has not completed the transition to the newest configuration";
                self.waiting
                    .push(node.id(), reason.as_deref().unwrap_or(other));
            }
        }
    }

    fn add(&mut self, replica: &str, other: Self) {
        let differs = |(group, id): &(&String, &ConfigId)| {
            self.served.get(*group).is_some_and(|own| own != *id)
        };
        if let Some((group, id)) = other.served.iter().find(differs) {
            self.replicas
                .push(replica, &format!("serves {id} to group {group:?}"));
        }
        self.acked = self.acked.saturating_add(other.acked);
        self.nacked.append(other.nacked);
        self.waiting.append(other.waiting);
    }
}
