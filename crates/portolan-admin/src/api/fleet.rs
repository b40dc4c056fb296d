//! Nodes, groups and their problems.

use std::borrow::Cow;
use std::time::{Duration, SystemTime};

use portolan_steering::ConfigId;
use serde::{Deserialize, Serialize};

/// The time after which a node that is behind, or a fleet without nodes, needs attention. Clusters can take some seconds to warm.
pub const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Debug, Deserialize, Serialize)]
pub struct FleetJson {
    /// It comes first, because the `ETag` covers all later fields.
    #[serde(with = "crate::time")]
    pub generated_at: SystemTime,
    pub replica: Option<String>,
    pub other_replicas: Vec<ReplicaJson>,
    pub summary: NodeCounts,
    pub omitted: usize,
    #[serde(default)]
    pub problems: Vec<ProblemJson>,
    #[serde(default)]
    pub notes: Vec<NoteJson>,
    /// The start of the youngest replica, for as long as the list would still have the nodes that left before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub known_since: Option<String>,
    /// It comes last, because the route appends entries that are encoded already.
    pub nodes: Vec<NodeJson<'static>>,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct ReplicaJson {
    pub name: String,
    pub nodes: usize,
    /// The reason why the replica is unreachable.
    pub error: Option<String>,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct NodeCounts {
    /// Includes `disconnected`.
    pub nodes: usize,
    pub latest: usize,
    /// Those of `latest` to which a rollback or a rollout assigns an earlier configuration.
    pub earlier: usize,
    /// Those of `latest` that have the change of a rollout.
    pub canaries: usize,
    pub nacking: usize,
    pub behind: usize,
    pub behind_over_30s: usize,
    pub disconnected: usize,
}

impl NodeCounts {
    /// Adds a node that has been in its state for `age`.
    pub fn add(&mut self, state: NodeState, age: Duration, assigned: Option<&AssignmentJson>) {
        self.nodes += 1;
        match state {
            NodeState::Latest => {
                self.latest += 1;
                match assigned.map(|placement| placement.role) {
                    Some(NodeRole::Canary) => self.canaries += 1,
                    Some(_) => self.earlier += 1,
                    None => {}
                }
            }
            NodeState::Nacking => self.nacking += 1,
            NodeState::Disconnected => self.disconnected += 1,
            NodeState::Behind => {
                self.behind += 1;
                self.behind_over_30s += usize::from(age > PATIENCE);
            }
        }
    }
}

#[derive(Debug, Deserialize, Serialize)]
pub struct NodeJson<'a> {
    pub id: Cow<'a, str>,
    /// The name of the node's replica, unless it is this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replica: Option<Box<str>>,
    #[serde(flatten)]
    pub description: NodeDescription<'a>,
    #[serde(flatten)]
    pub verdict: NodeVerdict,
    /// Number of types to which the node subscribes.
    pub types: usize,
    /// The types that are not on the latest version.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub late: Vec<Cow<'static, str>>,
    /// Whether the server denied the last stream of a disconnected node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub denied: bool,
    /// Whether a disconnected node had stopped answering, and lacks a change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub left_behind: bool,
    /// The newest publication of the group that the client ACKed on all of its streams.
    pub publication: Option<u64>,
    #[serde(with = "crate::time")]
    pub connected_at: SystemTime,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub assigned: Option<AssignmentJson>,
}

impl NodeJson<'_> {
    /// Whether the node is disconnected, and was probably not just stopped.
    #[must_use]
    pub fn is_stranded(&self) -> bool {
        self.denied || self.left_behind
    }
}

/// The place of a node in a list, the most urgent first. `page/fleet.js` has the same order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Attention {
    Nacking,
    BehindForLong,
    /// Disconnected, and denied or left behind.
    Stranded,
    Updating,
    Canary,
    Latest,
    /// Most of these nodes were stopped. After a deploy, they outnumber the others.
    Disconnected,
}

impl Attention {
    /// For a node that has been in its state for `age`.
    #[must_use]
    pub fn of(
        state: NodeState,
        age: Duration,
        is_stranded: bool,
        assigned: Option<&AssignmentJson>,
    ) -> Self {
        let is_canary = assigned.is_some_and(|assigned| assigned.role == NodeRole::Canary);
        match state {
            NodeState::Nacking => Self::Nacking,
            NodeState::Behind if age > PATIENCE => Self::BehindForLong,
            NodeState::Behind => Self::Updating,
            NodeState::Disconnected if is_stranded => Self::Stranded,
            NodeState::Disconnected => Self::Disconnected,
            NodeState::Latest if is_canary => Self::Canary,
            NodeState::Latest => Self::Latest,
        }
    }
}

/// The part of `nodes/{id}` that the command reads.
#[derive(Debug, Deserialize)]
pub struct NodeStreamsJson {
    pub group: Option<String>,
    pub streams: Vec<StreamTypesJson>,
    #[serde(flatten)]
    pub unmatched: UnmatchedNamesJson,
}

/// The names on which a node and its publication disagree. They change no verdict.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct UnmatchedNamesJson {
    /// Requested, and not published.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<NameListJson>,
    /// Published, and not requested.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unrequested: Vec<NameListJson>,
}

/// The first few of `count` names of one type, and their likely cause.
#[derive(Debug, Deserialize, Serialize)]
pub struct NameListJson {
    #[serde(rename = "type")]
    pub type_name: String,
    pub names: Vec<String>,
    pub count: usize,
    pub hint: String,
}

#[derive(Debug, Deserialize)]
pub struct StreamTypesJson {
    pub types: Vec<TypeVerdictJson>,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct TypeVerdictJson {
    #[serde(rename = "type")]
    pub name: String,
    #[serde(flatten)]
    pub verdict: NodeVerdict,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stepped_aside: Option<StepAsideJson>,
}

/// The number of updates that were sent before their clusters were active, and the last of them.
#[derive(Debug, Deserialize, Serialize)]
pub struct StepAsideJson {
    pub count: u64,
    pub name: String,
    pub cluster: Option<String>,
    pub reason: String,
    pub cause: Option<String>,
    #[serde(with = "crate::time")]
    pub at: SystemTime,
    /// The same as a sentence.
    #[serde(default)]
    pub text: String,
}

/// The node's description of itself.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct NodeDescription<'a> {
    pub cluster: Cow<'a, str>,
    /// The group of the newest stream.
    pub group: Option<Cow<'a, str>>,
    pub client: String,
}

/// Whether a node has what it was assigned, and if not, since when and why.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct NodeVerdict {
    pub state: NodeState,
    #[serde(with = "crate::time")]
    pub since: SystemTime,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Only the progress of a command reports it, as [`WAITS_FOR_SECRETS`].
    #[serde(skip)]
    pub waits_for_secrets: bool,
}

/// Ordered by urgency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeState {
    /// The client ACKed everything that was sent. It may still keep removed clusters for a while.
    Latest,
    /// The client has no open stream.
    Disconnected,
    /// An update was not sent yet, or not answered.
    Behind,
    /// The client NACKed a resource and keeps an earlier version.
    Nacking,
}

/// The configuration of a node whose group is rolled back or has a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct AssignmentJson {
    pub configuration: ConfigId,
    pub role: NodeRole,
    /// The step of the rollout that has reached the node or will reach it.
    pub step: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeRole {
    Canary,
    /// The rollout has not reached the node.
    Waiting,
    RolledBack,
}

/// All problems with one cause. It has the texts for the page, so that a replica can show the causes of a newer one.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct ProblemJson {
    pub cause: String,
    pub title: String,
    /// Whether no operator is needed yet.
    pub warning: bool,
    pub source: Option<String>,
    /// The oldest first. `reason`, `since` and `deletion` are those of the first group.
    pub groups: Vec<String>,
    pub group_count: usize,
    pub reason: String,
    /// Some further reasons that differ from the first one.
    #[serde(default)]
    pub other_reasons: Vec<NamedReason>,
    #[serde(with = "crate::time")]
    pub since: SystemTime,
    /// For `no_endpoints`: the publication of the first group that caused it. If that is unknown, the problem can be older than `since`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub publication: Option<u64>,
    pub deletion: Option<String>,
    /// Whether endpoints and secrets are held back too. `None` if the cause does not affect them.
    pub frozen: Option<bool>,
    /// The assignments and secrets that do not pass a denial which others pass.
    pub withheld: Vec<String>,
    pub withheld_count: usize,
    pub next_step: String,
    #[serde(default)]
    pub commands: Vec<Remedy>,
    /// For `replicas_differ`: equal on two replicas if they have the same earlier models in the same groups. Only replicas get it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub models: Option<String>,
    /// The replica with the problem, unless it is this one.
    pub replica: Option<String>,
}

/// Something that an ACK does not cover, and that needs no operator.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct NoteJson {
    /// `drain`, `removal`, `nack` or `ended`.
    pub kind: String,
    pub text: String,
    pub groups: Vec<String>,
    pub group_count: usize,
    /// The expected end, if it is known.
    pub until: Option<String>,
}

/// A group, node or replica, and the reason why it is listed.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct NamedReason {
    pub name: String,
    pub reason: String,
    /// For a waiting node: [`WAITS_FOR_SECRETS`] or `other`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
}

/// The code of a node that waits for secrets which no source has published.
pub const WAITS_FOR_SECRETS: &str = "waits_for_secrets";

/// The subcommand of `portolan` that ends a problem.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Remedy {
    pub command: String,
    /// `None` for all groups.
    pub group: Option<String>,
    /// The id of a deletion.
    pub id: Option<String>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
pub struct GroupsJson {
    pub omitted: usize,
    pub groups: Vec<GroupJson>,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct GroupJson {
    pub name: String,
    pub nodes: usize,
    pub publication: Option<u64>,
    pub published_at: Option<String>,
    pub label: Option<String>,
    pub resources: usize,
    pub problem: Option<String>,
    pub configuration: Option<ConfigId>,
    pub configured_at: Option<String>,
}

/// The part of `groups/{name}` that the command reads.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct GroupProblemsJson {
    #[serde(default)]
    pub problems: Vec<ProblemJson>,
}
