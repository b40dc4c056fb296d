//! The entry of a node in the list of the fleet.

use std::borrow::Cow;
use std::time::{Duration, SystemTime};

use portolan_core::ResourceTypes;
use portolan_server::{EndedStream, NodeStatus, StreamStatus, TypeStatus};
use tonic::Code;

use super::left_behind::LeftBehind;
use super::{ListenerNack, Note};
use crate::api::{AssignmentJson, NodeDescription, NodeJson, NodeState, NodeVerdict};
use crate::diagnoses::Origins;
use crate::history::delayed_listeners;
use crate::type_names::type_name;

/// How long a node without a stream is listed at most. After this time, the node was probably stopped. The node leaves the list earlier if
/// the server's registry, which keeps a limited number of ended streams, drops its stream.
///
/// Keep this equal to `MEMORY` in `delivery_tracker/departures.rs` of `portolan-translator`, which counts disconnected nodes for a part.
pub(super) const MEMORY: Duration = Duration::from_mins(10);

/// An encoded entry, with the fields for counting and sorting. It remains for several readings if its node is unchanged.
#[derive(Debug)]
pub(super) struct ListedNode {
    pub(super) id: Box<str>,
    pub(super) replica: Option<Box<str>>,
    pub(super) group: Option<Box<str>>,
    /// Only the entries of other replicas have it. That of an own node changes without a change of the node.
    pub(super) assigned: Option<AssignmentJson>,
    pub(super) state: NodeState,
    pub(super) since: SystemTime,
    pub(super) is_stranded: bool,
    pub(super) delayed_removal: Option<Box<Note>>,
    pub(super) delayed_listeners: Box<[String]>,
    pub(super) listener_nack: Option<Box<ListenerNack>>,
    connected_at: SystemTime,
    pub(super) json: Vec<u8>,
}

impl ListedNode {
    /// An entry for each stream that ended lately. Its node can have reconnected.
    pub(super) fn of_ended_streams(origins: &Origins, now: SystemTime) -> Vec<Self> {
        let mut ended = origins.xds.status().all_ended_streams();
        ended.retain(|stream| now.duration_since(stream.ended()).unwrap_or_default() < MEMORY);
        let mut left_behind = LeftBehind::new(origins);
        let mut entries = Vec::new();
        for stream in &ended {
            entries.push(Self::encode(NodeJson {
                left_behind: left_behind.includes(stream),
                ..Self::fields_of_ended(stream)
            }));
        }
        entries
    }

    fn encode(fields: NodeJson<'_>) -> Self {
        let mut json = Vec::with_capacity(256);
        serde_json::to_writer(&mut json, &fields).expect("maps have keys of text");
        Self {
            is_stranded: fields.is_stranded(),
            id: fields.id.into(),
            replica: fields.replica,
            group: fields.description.group.map(Into::into),
            assigned: fields.assigned,
            state: fields.verdict.state,
            since: fields.verdict.since,
            delayed_removal: None,
            delayed_listeners: Box::default(),
            listener_nack: None,
            connected_at: fields.connected_at,
            json,
        }
    }

    /// A node of another replica. Each replica has its own numbers for publications.
    pub(super) fn of_replica(fields: NodeJson<'_>, name: &str) -> Self {
        Self::encode(NodeJson {
            replica: Some(name.into()),
            publication: None,
            ..fields
        })
    }

    /// Of several entries for a node, the one with the greatest value is current. A replica can still have an open
    /// stream of a node that moved, until its keepalive fails.
    pub(super) fn recency(&self) -> (bool, SystemTime) {
        match self.state {
            NodeState::Disconnected => (false, self.since),
            _ => (true, self.connected_at),
        }
    }

    pub(super) fn of(node: &NodeStatus, types: &ResourceTypes) -> Self {
        let connected = node.streams().iter().map(StreamStatus::connected_since);
        let verdict = NodeVerdict::of_node(node, types);
        let late = match verdict.state {
            NodeState::Latest => Vec::new(),
            _ => late_types(node, types),
        };
        let mut listed = Self::encode(NodeJson {
            id: node.id().into(),
            replica: None,
            description: NodeDescription::of(node),
            verdict,
            types: node.types().count(),
            late,
            denied: false,
            left_behind: false,
            publication: publication(node),
            connected_at: connected.min().expect("a connected node has a stream"),
            assigned: None,
        });
        listed.delayed_removal = Note::of_removal(node, types).map(Box::new);
        listed.delayed_listeners = delayed_listeners(node).into();
        listed.listener_nack = ListenerNack::of(node).map(Box::new);
        listed
    }

    fn fields_of_ended(stream: &EndedStream) -> NodeJson<'_> {
        NodeJson {
            id: stream.node().into(),
            replica: None,
            description: NodeDescription::of_ended(stream),
            verdict: NodeVerdict::of_ended(stream),
            types: 0,
            late: Vec::new(),
            denied: matches!(
                stream.code(),
                Code::PermissionDenied | Code::Unauthenticated
            ),
            left_behind: false,
            publication: None,
            connected_at: stream.opened(),
            assigned: None,
        }
    }
}

fn late_types(node: &NodeStatus, types: &ResourceTypes) -> Vec<Cow<'static, str>> {
    let is_late = |(stream, ty): &(&StreamStatus, &TypeStatus)| {
        NodeVerdict::of_type(stream, ty, types).state != NodeState::Latest
    };
    let late = node.types().filter(is_late);
    late.map(|(_, ty)| type_name(ty.type_url())).collect()
}

fn publication(node: &NodeStatus) -> Option<u64> {
    if node.lost_stream().is_some() {
        return None;
    }
    let acked = |stream: &StreamStatus| {
        let answer = stream.group_answer().filter(|last| !last.is_rejecting());
        answer.map(|last| last.generation().get())
    };
    // `None` is less than any number.
    node.streams().iter().map(acked).min().flatten()
}

impl<'a> NodeDescription<'a> {
    pub(crate) fn of_ended(stream: &'a EndedStream) -> Self {
        Self {
            group: stream.group().map(Cow::from),
            ..Self::default()
        }
    }

    pub(crate) fn of(status: &'a NodeStatus) -> Self {
        let node = status.node();
        let groups = status.streams().iter().rev();
        let mut groups = groups.filter_map(|stream| stream.info().group());
        let name = node.user_agent_name();
        let version = node.user_agent_version();
        let separator = if name.is_empty() || version.is_empty() {
            ""
        } else {
            " "
        };
        Self {
            cluster: node.cluster().into(),
            group: groups.next().map(Cow::from),
            client: [name, separator, version].concat(),
        }
    }
}
