//! `GET /api/v1/progress`: how far the newest configurations have come, on all replicas.
//!
//! Unlike the list of the fleet, the answer is never from before the request, and changes of endpoints do not keep a node waiting.
//! Neither does a delayed removal: it lasts for the drain time, and requests already follow the new configuration. The CLI polls this route
//! until `waiting`, `rolling_out` and `replicas` are empty, so a node that counts as `acked` or `nacked` too early ends that wait.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;

use axum::Router;
use axum::extract::State;
use axum::routing::get;
use futures_util::future::join_all;
use http::{HeaderMap, Uri};
use portolan_core::internal::LogLimit;
use portolan_core::{Generation, ResourceTypes};
use portolan_server::{NodeStatus, StreamStatus};
use portolan_steering::{ConfigId, HoldCause, Steering};

use crate::api::{
    NamedReason, NamedReasons, NodeState, NodeVerdict, ProgressJson, WAITS_FOR_SECRETS,
};
use crate::diagnoses::{Diagnosis, DiagnosisKind};
use crate::fleet::{ConnectedGroups, Fleet, ListenerNack, Note, Notes};
use crate::groups::group_of;
use crate::history::delayed_listeners;
use crate::history::{Histories, is_configuration};
use crate::query::Query;
use crate::replica::Scope;
use crate::reply::Json;

/// The number of listed entries of each kind.
const MAX_LISTED: usize = 20;
/// The code of a waiting node whose reason has no code of its own.
const OTHER: &str = "other";

pub(crate) fn routes(fleet: Arc<Fleet>, histories: Histories) -> Router {
    Router::new()
        .route("/api/v1/progress", get(read))
        .with_state((fleet, histories))
}

impl NamedReasons {
    fn push(&mut self, name: &str, reason: &str) {
        self.push_coded(name, reason, None);
    }

    fn push_coded(&mut self, name: &str, reason: &str, code: Option<&str>) {
        self.count += 1;
        if self.first.len() < MAX_LISTED {
            let name = LogLimit::cut(name);
            let reason = LogLimit::cut(reason);
            let code = code.map(str::to_owned);
            self.first.push(NamedReason { name, reason, code });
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
    let scope = Scope::of(&headers);
    let query = Query::of(&uri);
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
        let steering = histories.steering.as_ref();
        let mut progress = Self::default();
        progress
            .counted_replicas
            .extend(fleet.own_name().map(str::to_owned));
        let mut changed = BTreeMap::new();
        for stored in histories.store.iter().flat_map(|store| store.groups()) {
            if is_meant(&stored.name)
                && let Some((id, last)) = stored.configuration(steering)
            {
                changed.insert(stored.name.clone(), last.generation());
                progress.served.insert(stored.name.clone(), id);
            }
        }

        let diagnoses = fleet.origins.diagnoses();
        let mut ended_groups = BTreeSet::new();
        for diagnosis in diagnoses
            .iter()
            .filter(|diagnosis| diagnosis.kind == DiagnosisKind::NoSuchGroup)
        {
            ended_groups.extend(diagnosis.group.as_deref());
        }
        let status = fleet.xds.status();
        let types = status.resource_types();
        let mut notes = Notes::default();
        let mut groups_with_nodes = ConnectedGroups::default();
        for connected in status.nodes() {
            let own_group = group_of(&connected);
            let name = own_group.unwrap_or_default();
            if !is_meant(name) || node.is_some_and(|id| id != connected.id()) {
                continue;
            }
            if ended_groups.contains(name) {
                // The node has ACKed its last response, but no command reaches it. A command for the fleet does not wait for it.
                notes.add(own_group, &Note::of_ended_group());
                if group.is_some() || node.is_some() {
                    let reason = "gets nothing, because the model has no such group";
                    progress
                        .waiting
                        .push_coded(connected.id(), reason, Some(OTHER));
                }
                continue;
            }
            let changed = changed.get(name).copied().unwrap_or_default();
            progress.count(&connected, changed, types, steering);
            let nack = ListenerNack::of(&connected);
            groups_with_nodes.add_node(name, &delayed_listeners(&connected), nack.as_ref());
            if let Some(removal) = Note::of_removal(&connected, types) {
                notes.add(own_group, &removal);
            }
            let mut of_node = connected.types();
            if of_node.any(|(stream, ty)| stream.rejects_only_draining(ty.type_url())) {
                notes.add(own_group, &Note::of_draining_nack());
            }
        }

        let now = SystemTime::now();
        for (name, drain) in fleet
            .drains
            .notes(&fleet.origins, &diagnoses, &groups_with_nodes, now)
        {
            notes.add(Some(&name), &drain);
        }
        progress.notes = notes.into_json();
        // A command for one node changes no hold.
        if node.is_none() {
            progress.add_holds(&diagnoses, group, steering);
        }
        if let Some((steering, group)) = steering.zip(group) {
            progress.configuration = steering.placement(group).map(|placement| placement.served);
        }
        progress
    }

    fn add_holds(
        &mut self,
        diagnoses: &[Diagnosis],
        group: Option<&str>,
        steering: Option<&Steering>,
    ) {
        for diagnosis in diagnoses {
            let name = diagnosis.group.as_deref().or(diagnosis.source.as_deref());
            let name = name.unwrap_or_default();
            let is_rollback = matches!(
                diagnosis.kind,
                DiagnosisKind::Rollback | DiagnosisKind::NoEarlierConfig
            );
            if is_rollback && let Some(steering) = steering {
                self.add_keeping_nodes(steering, name, group);
            }
            if group.is_some_and(|group| !diagnosis.concerns(group)) {
                continue;
            }
            if diagnosis.cause == HoldCause::Rollout.name() {
                self.rolling_out.push(name, &diagnosis.reason);
            } else if diagnosis.kind.holds_configuration() {
                self.held.push(name, &diagnosis.reason);
            }
        }
    }

    /// Adds the nodes of `group` that a failed or cancelled rollout has left with an unproven change.
    fn add_keeping_nodes(&mut self, steering: &Steering, group: &str, requested: Option<&str>) {
        let mut nodes = BTreeMap::new();
        for node in steering.keeping_nodes(group) {
            if node.is_unproven
                && let Some(config) = node.config
            {
                nodes.insert(node.id, config);
            }
        }
        // Cancelling the rollout of one group also cancels it in the groups that share it.
        let shared = |name: &str| steering.status(name)?.rollback?.shared;
        let is_meant = |requested: &str| {
            requested == group || shared(group).is_some_and(|id| shared(requested) == Some(id))
        };
        if nodes.is_empty() || !requested.is_none_or(is_meant) {
            return;
        }
        for (id, config) in nodes {
            let reason =
                format!("keeps {config} of group {group:?}, which has not passed its rollout");
            self.keeping.push(&id, &reason);
        }
    }

    /// `changed` is the last publication that changed the configuration of the node's group.
    fn count(
        &mut self,
        node: &NodeStatus,
        changed: Generation,
        types: &ResourceTypes,
        steering: Option<&Steering>,
    ) {
        let mut verdicts = Vec::from_iter(NodeVerdict::of_lost_stream(node, types));
        let mut is_resent = false;
        for (stream, ty) in node.types() {
            // A rollback restores the traffic although the replaced listener keeps its invalid secret for the drain time.
            let is_rejecting = ty.is_rejecting() && !stream.rejects_only_draining(ty.type_url());
            // The answer to a response in flight can end a NACK.
            is_resent |= is_rejecting && ty.is_pending();
            if is_rejecting || is_configuration(ty.type_url(), steering) {
                verdicts.push(NodeVerdict::of_type(stream, ty, types));
            } else {
                verdicts.extend(NodeVerdict::of_missing_secrets(stream, ty));
            }
        }
        let has_answered = |stream: &StreamStatus| stream.answer_to(changed).is_some();
        let is_sent = |stream: &StreamStatus| stream.has_loaded(changed);

        let worst = verdicts.into_iter().max_by_key(|verdict| verdict.state);
        if let Some(worst) = worst
            && let Some(reason) = &worst.reason
        {
            let is_final = !is_resent && node.streams().iter().all(is_sent);
            if worst.state == NodeState::Nacking && is_final {
                self.nacked.push(node.id(), reason);
            } else {
                self.add_waiting(node, &worst);
            }
        } else if node.streams().iter().all(has_answered) {
            self.acked += 1;
        } else {
            // The node can also wait for a type that is no part of the configuration, such as secrets.
            self.add_waiting(node, &NodeVerdict::of_node(node, types));
        }
    }

    fn add_waiting(&mut self, node: &NodeStatus, verdict: &NodeVerdict) {
        let in_transition = "has not completed the transition to the newest configuration";
        let reason = verdict.reason.as_deref().unwrap_or(in_transition);
        let code = if verdict.waits_for_secrets {
            WAITS_FOR_SECRETS
        } else {
            OTHER
        };
        self.waiting.push_coded(node.id(), reason, Some(code));
    }

    fn add(&mut self, replica: &str, other: Self) {
        let differs = |(group, id): &(&String, &ConfigId)| {
            self.served.get(*group).is_some_and(|own| own != *id)
        };
        if let Some((group, id)) = other.served.iter().find(differs) {
            self.replicas
                .push(replica, &format!("serves {id} to group {group:?}"));
        }
        // Without the name of this replica, the list would be incomplete.
        if !self.counted_replicas.is_empty() {
            self.counted_replicas.push(replica.to_owned());
        }
        self.acked = self.acked.saturating_add(other.acked);
        self.nacked.append(other.nacked);
        self.waiting.append(other.waiting);
        self.keeping.append(other.keeping);
        let mut notes = Notes::default();
        notes.append(std::mem::take(&mut self.notes));
        notes.append(other.notes);
        self.notes = notes.into_json();
    }
}
