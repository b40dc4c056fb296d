//! The requests of the nodes with which canaries are compared, as a replica reports them to the others.

#![expect(
    clippy::exhaustive_structs,
    reason = "only for the crates of the project"
)]

use serde::{Deserialize, Serialize};

/// The last requests of the nodes on one replica that a rollout has not reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Load {
    /// Whether the rollout has reached these nodes since, or their replica has stopped.
    pub is_past: bool,
    /// The issued, finished and failed requests.
    pub total: [u64; 3],
    /// The requests without a response at the start.
    pub in_progress: u64,
    /// Like `total`, for the clusters with the most errors first.
    pub clusters: Vec<(String, [u64; 3])>,
    /// Some of the nodes.
    pub nodes: Vec<NodeLoad>,
}

/// The requests of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeLoad {
    /// Their number.
    pub requests: u64,
    /// The time that they cover.
    pub milliseconds: u64,
    /// The usual number of requests in an hour, if the node has reported for long enough.
    pub usual_per_hour: Option<u64>,
}
