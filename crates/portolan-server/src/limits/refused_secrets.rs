//! The record of nodes that are refused their secrets. Their streams last only seconds, so the status of a node does not show the problem.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use portolan_core::internal::lock;
use tokio::time::Instant;

use crate::StreamInfo;
use crate::text::{MAX_LOGGED, cut};

/// A node counts as stopped after this time without a refusal. Its stream ends after 5 s, and Envoy's back-off reaches 30 s.
const MAX_SILENCE: Duration = Duration::from_secs(40);

/// Clients choose their node IDs, so further nodes get no record.
const MAX_NODES: usize = 1024;

/// The nodes that a server currently refuses their secrets. Clones share the record, and do not keep the server alive.
#[derive(Clone, Debug, Default)]
pub struct RefusedSecrets(Arc<Mutex<BTreeMap<RefusedNode, SecretRefusal>>>);

/// The refused nodes of one group.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RefusedGroup {
    /// `None` if the source has no groups.
    pub group: Option<String>,
    /// The IDs of the nodes.
    pub nodes: Vec<String>,
    /// Names a node, the resource and the remedy.
    pub reason: String,
    /// The time of the first refusal.
    pub since: SystemTime,
    /// The time since then, on the monotonic clock.
    pub age: Duration,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RefusedNode {
    group: Option<String>,
    node: String,
}

#[derive(Debug)]
struct SecretRefusal {
    reason: String,
    since: SystemTime,
    first: Instant,
    last: Instant,
}

impl RefusedSecrets {
    /// The groups with refused nodes, ordered by name.
    #[must_use]
    pub fn groups(&self) -> Vec<RefusedGroup> {
        let mut records = lock(&self.0);
        records.retain(|_, record| record.is_recent());
        let nodes = Vec::from_iter(records.iter());

        let mut groups = Vec::new();
        for nodes in nodes.chunk_by(|(one, _), (other, _)| one.group == other.group) {
            let oldest = nodes.iter().min_by_key(|(_, record)| record.first);
            let (key, record) = oldest.expect("a chunk is not empty");
            let others = match nodes.len() - 1 {
                0 => "gets".to_owned(),
                more => format!("and {more} more get"),
            };
            groups.push(RefusedGroup {
                group: key.group.clone(),
                nodes: nodes.iter().map(|(key, _)| key.node.clone()).collect(),
                reason: format!("node {:?} {others} no updates: {}", key.node, record.reason),
                since: record.since,
                age: record.first.elapsed(),
            });
        }
        groups
    }

    pub(crate) fn record(&self, stream: &StreamInfo, reason: &str) {
        let key = RefusedNode::of(stream);
        let now = Instant::now();
        let mut record = SecretRefusal {
            reason: reason.to_owned(),
            since: SystemTime::now(),
            first: now,
            last: now,
        };
        let mut records = lock(&self.0);
        if let Some(previous) = records.remove(&key).filter(SecretRefusal::is_recent) {
            record.since = previous.since;
            record.first = previous.first;
        }
        if records.len() == MAX_NODES {
            records.retain(|_, record| record.is_recent());
        }
        if records.len() < MAX_NODES {
            records.insert(key, record);
        }
    }

    /// The node of this stream has disconnected, or may now read its secrets.
    pub(crate) fn forget(&self, stream: &StreamInfo) {
        let mut records = lock(&self.0);
        // Each stream of a healthy fleet calls this, and needs no key then.
        if !records.is_empty() {
            records.remove(&RefusedNode::of(stream));
        }
    }
}

impl RefusedNode {
    fn of(stream: &StreamInfo) -> Self {
        let node = stream.node().map_or("", |node| node.id());
        Self {
            group: stream
                .group()
                .map(|group| cut(group, MAX_LOGGED).to_owned()),
            node: cut(node, MAX_LOGGED).to_owned(),
        }
    }
}

impl SecretRefusal {
    fn is_recent(&self) -> bool {
        self.last.elapsed() < MAX_SILENCE
    }
}
