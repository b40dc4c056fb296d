//! The entry of a node in the list of the fleet.

use std::borrow::Cow;
use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use portolan_core::ResourceTypes;
use portolan_server::{EndedStream, NodeStatus, StreamStatus, TypeStatus, XdsServer};
use serde::{Deserialize, Serialize};

use crate::names::type_name;
use crate::verdict::{State, Verdict};

/// How long a node without a stream is listed. After this time, it was probably stopped.
const MEMORY: Duration = Duration::from_secs(600);

#[derive(Debug, Deserialize, Serialize)]
pub(super) struct ListedNode {
    pub(super) id: String,
    /// The name of the node's replica, unless it is this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) replica: Option<String>,
    #[serde(flatten)]
    description: Description,
    #[serde(flatten)]
    pub(super) verdict: Verdict,
    /// Number of types to which the node subscribes.
    types: usize,
    /// The types that are not on the latest version.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    late: Vec<Cow<'static, str>>,
    /// The newest publication of the group that the client ACKed on all of its streams.
    publication: Option<u64>,
    #[serde(with = "crate::time")]
    connected_at: SystemTime,
    #[serde(skip)]
    json: OnceLock<Vec<u8>>,
}

impl ListedNode {
    /// An entry for each stream that ended lately. Its node can have reconnected.
    pub(super) fn of_ended_streams(xds: &XdsServer, now: SystemTime) -> Vec<Self> {
        let mut ended = xds.status().all_ended_streams();
        ended.retain(|stream| now.duration_since(stream.ended()).unwrap_or_default() < MEMORY);
        ended.iter().map(Self::of_ended).collect()
    }

    /// The entry as JSON. An entry that remains for several readings is encoded once.
    pub(super) fn json(&self) -> &[u8] {
        self.json.get_or_init(|| {
            let mut json = Vec::with_capacity(256);
            serde_json::to_writer(&mut json, self).expect("maps have keys of text");
            json
        })
    }

    /// Marks a node of another replica. Each replica has its own numbers for publications.
    pub(super) fn at_replica(self, name: &str) -> Self {
        Self {
            replica: Some(name.to_owned()),
            publication: None,
            ..self
        }
    }

    /// Of several entries for a node, the one with the greatest value is current. A replica can still have an open
    /// stream of a node that moved, until its keepalive fails.
    pub(super) fn recency(&self) -> (bool, SystemTime) {
        match self.verdict.state {
            State::Disconnected => (false, self.verdict.since),
            _ => (true, self.connected_at),
        }
    }

    pub(super) fn of(node: &NodeStatus, types: &ResourceTypes) -> Self {
        let connected = node.streams().iter().map(StreamStatus::connected_since);
        let verdict = Verdict::of_node(node, types);
        let late = match verdict.state {
            State::Latest => Vec::new(),
            _ => late_types(node, types),
        };
        Self {
            id: node.id().to_owned(),
            replica: None,
            description: Description::of(node),
            verdict,
            types: node.types().count(),
            late,
            publication: publication(node),
            connected_at: connected.min().expect("a connected node has a stream"),
            json: OnceLock::new(),
        }
    }

    fn of_ended(stream: &EndedStream) -> Self {
        Self {
            id: stream.node().to_owned(),
            replica: None,
            description: Description::of_ended(stream),
            verdict: Verdict::of_ended(stream),
            types: 0,
            late: Vec::new(),
            publication: None,
            connected_at: stream.opened(),
            json: OnceLock::new(),
        }
    }
}

fn late_types(node: &NodeStatus, types: &ResourceTypes) -> Vec<Cow<'static, str>> {
    let is_late = |(stream, ty): &(&StreamStatus, &TypeStatus)| {
        Verdict::of_type(stream, ty, types).state != State::Latest
    };
    let late = node.types().filter(is_late);
    late.map(|(_, ty)| type_name(ty.type_url())).collect()
}

fn publication(node: &NodeStatus) -> Option<u64> {
    let acked = |stream: &StreamStatus| {
        let settled = stream.settlement().filter(|last| !last.is_rejecting());
        settled.map(|last| last.generation().get())
    };
    // `None` is less than any number.
    node.streams().iter().map(acked).min().flatten()
}

/// The node's description of itself.
#[derive(Debug, Default, Deserialize, Serialize)]
pub(crate) struct Description {
    cluster: String,
    /// The group of the newest stream.
    group: Option<String>,
    client: String,
}

impl Description {
    pub(crate) fn of_ended(stream: &EndedStream) -> Self {
        Self {
            group: stream.group().map(str::to_owned),
            ..Self::default()
        }
    }

    pub(crate) fn of(status: &NodeStatus) -> Self {
        let node = status.node();
        let groups = status.streams().iter().rev();
        let mut groups = groups.filter_map(|stream| stream.info().group());
        let (name, version) = (node.user_agent_name(), node.user_agent_version());
        let separator = if name.is_empty() || version.is_empty() {
            ""
        } else {
            " "
        };
        Self {
            cluster: node.cluster().to_owned(),
            group: groups.next().map(str::to_owned),
            client: [name, separator, version].concat(),
        }
    }
}
