//! The reply of each stream to one part. A status only counts the nodes, but a verdict must know which streams to leave out.
//!
//! A [`StreamAnswer`] travels between replicas of different releases, so its JSON must stay readable in both directions.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::Node;

/// One reading of a part, in all groups of one replica.
#[derive(Debug, Default)]
pub(crate) struct StreamAcks {
    pub(crate) streams: Vec<StreamAnswer>,
    /// Whether a group does not serve the edit, whatever its nodes have answered. No verdict is then `Live` or `Unused`.
    pub(crate) lacks_edit: bool,
    /// Whether all nodes of a group have disconnected, and one of them without the removal of the part. `wait_for_part` then excuses no
    /// client.
    pub(crate) has_deserted_group: bool,
    /// An upper limit of the pieces that the edit has changed in the snapshot of a group.
    pub(crate) published_pieces: usize,
}

#[derive(Clone, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct StreamAnswer {
    pub(crate) node: String,
    pub(crate) client: Client,
    /// Whether the stream subscribes to all listeners.
    pub(crate) has_listeners: bool,
    /// The time since its start, on the monotonic clock of its replica.
    pub(crate) age_ms: u64,
    pub(crate) reply: StreamReply,
    /// The text of a `Nacked` or `Blocked` reply.
    pub(crate) message: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "lowercase")
)]
pub(crate) enum Client {
    Envoy,
    Grpc,
    #[cfg_attr(feature = "serde", serde(other))]
    Other,
}

impl Client {
    pub(crate) fn of(node: &Node) -> Self {
        match node.user_agent_name() {
            "envoy" => Self::Envoy,
            name if name.starts_with("gRPC") => Self::Grpc,
            _ => Self::Other,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "lowercase")
)]
pub(crate) enum StreamReply {
    Acked,
    Pending,
    /// The client NACKs a resource or response that the edit shares with other parts.
    Blocked,
    Nacked,
    /// Steering keeps the edit from the node. An unknown reply of a later release counts as this one, which decides nothing.
    #[cfg_attr(feature = "serde", serde(other))]
    Withheld,
}

impl StreamReply {
    fn rank(self) -> u8 {
        match self {
            Self::Acked => 0,
            Self::Pending => 1,
            Self::Withheld => 2,
            Self::Blocked => 3,
            Self::Nacked => 4,
        }
    }
}

/// The stream with the worst reply of each node.
pub(crate) fn by_node(streams: &[StreamAnswer]) -> BTreeMap<&str, &StreamAnswer> {
    let mut nodes = BTreeMap::new();
    for stream in streams {
        let worst = nodes.entry(stream.node.as_str()).or_insert(stream);
        if stream.reply.rank() > worst.reply.rank() {
            *worst = stream;
        }
    }
    nodes
}

/// The gRPC clients for which one verdict waits.
///
/// Jobs start all the time, and a process can open a stream for each task. Some stream is then starting at each reading, so a verdict
/// that waited for all of them would never come. Such a stream starts with a snapshot that already has the edit.
#[derive(Debug, Default)]
pub(crate) struct AwaitedClients {
    /// The clients of the first reading at which the edit was published.
    first: Option<BTreeSet<String>>,
    /// Those of them that have ACKed it on all their streams since.
    acked: BTreeSet<String>,
}

impl AwaitedClients {
    /// Counts the pending streams of a client that has ACKed before as ACKed, and drops those of a client that has connected after the
    /// first reading. Returns whether there were any.
    pub(crate) fn excuse(&mut self, streams: &mut Vec<StreamAnswer>) -> bool {
        let is_grpc = |stream: &StreamAnswer| stream.client == Client::Grpc;
        let first = self.first.get_or_insert_with(|| {
            let clients = streams.iter().filter(|stream| is_grpc(stream));
            clients.map(|stream| stream.node.clone()).collect()
        });
        if !streams.iter().any(is_grpc) {
            return false;
        }
        for (node, worst) in by_node(streams) {
            if worst.reply == StreamReply::Acked && first.contains(node) {
                self.acked.insert(node.to_owned());
            }
        }

        let mut has_excused = false;
        streams.retain_mut(|stream| {
            if !is_grpc(stream) || stream.reply != StreamReply::Pending {
                return true;
            }
            let is_awaited = first.contains(&stream.node);
            if self.acked.contains(&stream.node) {
                stream.reply = StreamReply::Acked;
            }
            has_excused |= !is_awaited || stream.reply == StreamReply::Acked;
            is_awaited
        });
        has_excused
    }
}
