//! Histories, rollouts, commands and their progress.

use std::collections::BTreeMap;
use std::time::SystemTime;

use portolan_steering::{ConfigId, EventKind, Until};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::difference::DifferenceJson;
use super::fleet::{NamedReason, NoteJson};

#[derive(Debug, Deserialize, Serialize)]
pub struct HistoryJson {
    pub name: String,
    pub steered: bool,
    /// One for each change, newest first. There is at least one.
    pub entries: Vec<ConfigurationJson>,
    /// The default target of a rollback.
    pub previous: Option<ConfigId>,
    /// The last changes of endpoints, secrets and other types that a rollback leaves alone, newest first.
    #[serde(default)]
    pub updates: Vec<UpdateJson>,
    /// Whether the newest configuration counts as the last change although `updates` has newer entries, because these are frequent.
    #[serde(default)]
    pub routine_updates: bool,
    /// The replicas that did not report their nodes.
    #[serde(default)]
    pub uncounted_replicas: Vec<String>,
    /// The present NACKs of the group's nodes, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nacks: Vec<NackJson>,
}

/// The nodes that NACK the same resources, and the change that introduced these.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct NackJson {
    #[serde(rename = "type")]
    pub type_name: String,
    /// At least one of them is invalid. Empty if no node could be inspected.
    pub resources: Vec<String>,
    /// The first different messages.
    pub reasons: Vec<NackReasonJson>,
    pub node_count: usize,
    #[serde(with = "crate::time")]
    pub since: SystemTime,
    /// The change of the resources that the nodes first answered with their present message. `None` if it is not stored.
    pub changed_in: Option<EntryKey>,
    /// The first rejected change, if that is an earlier one. It can have the fault too, because nodes report only one fault at a time.
    pub first_changed_in: Option<EntryKey>,
    /// The number of other changes to the same resources that the nodes have not ACKed. One of them can be invalid too.
    pub other_changes: usize,
    /// The target of a rollback: the last configuration before these changes, except for those that nodes have only NACKed.
    pub accepted: Option<ConfigId>,
}

/// A message, and the nodes that have sent it.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct NackReasonJson {
    pub reason: String,
    /// The first of `node_count` IDs.
    pub nodes: Vec<String>,
    pub node_count: usize,
}

/// Identifies an entry of a history, in which a configuration can appear several times.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub struct EntryKey {
    pub id: ConfigId,
    #[serde(with = "crate::time")]
    pub since: SystemTime,
}

/// The configuration that the nodes ran before another one, and the difference between both.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct BaseJson {
    pub id: ConfigId,
    pub changes: ChangeCounts,
    pub first_changes: Vec<String>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct ConfigurationJson {
    pub id: ConfigId,
    #[serde(with = "crate::time")]
    pub since: SystemTime,
    pub label: Option<String>,
    /// The last publication that changed the group to this configuration.
    pub publication: Option<u64>,
    pub model: bool,
    pub served: bool,
    pub on_canaries: bool,
    /// Whether some nodes keep it from a rollout that a newer one has replaced.
    #[serde(default)]
    pub overtaken: bool,
    pub denied: bool,
    /// `None` without steering.
    pub reached: Option<Reach>,
    pub omitted: usize,
    /// Whether a newer entry has the same configuration. Only that entry has its roles and its nodes.
    #[serde(default)]
    pub repeated: bool,
    /// The configuration that this one replaced, if it is stored.
    pub replaced: Option<ConfigId>,
    /// Compared with `replaced`.
    pub changes: Option<ChangeCounts>,
    /// The first of these changes, such as `changed listener ingress`.
    #[serde(default)]
    pub first_changes: Vec<String>,
    /// Present if the nodes came to this configuration from another one than `replaced`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<BaseJson>,
    /// `None` from an earlier release.
    pub nodes: Option<ConfigurationNodes>,
    /// Whether a node has ever NACKed it. Only steering records that.
    #[serde(default)]
    pub was_nacked: bool,
}

/// The connected nodes that should have a configuration now, on all replicas. Endpoints and secrets do not count.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub struct ConfigurationNodes {
    pub assigned: usize,
    pub acked: usize,
    pub nacking: usize,
}

/// The nodes that are known to have had a configuration: those of this replica, and those in a history that replicas share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Reach {
    None,
    /// Only canaries got it, or other nodes NACKed it.
    Some,
    All,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct ChangeCounts {
    pub added: usize,
    pub changed: usize,
    pub removed: usize,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct UpdateJson {
    /// 0 if the change is from before a restart.
    pub publication: u64,
    pub at: Option<String>,
    /// Names the changed resources, such as `the endpoints of "web"`.
    pub text: String,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct SteeringJson {
    pub enabled: bool,
    pub groups: Vec<SteeredGroupJson>,
    pub omitted: usize,
    pub fleet: Option<SteeredFleetJson>,
    /// The steps of each rollout.
    #[serde(default)]
    pub plan: Vec<StepJson>,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct StepJson {
    /// `None` if the step selects nodes by their attributes.
    pub percent: Option<u8>,
    pub soak_seconds: u64,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct SteeredFleetJson {
    pub rollback: Value,
    pub rollouts: Vec<SharedRolloutJson>,
    pub events: Vec<DecisionJson>,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct SteeredGroupJson {
    pub name: String,
    pub model: ConfigId,
    pub served: ConfigId,
    pub restored: bool,
    pub errors: Vec<String>,
    #[serde(default)]
    pub holds: Vec<Value>,
    pub rollback: Option<RollbackJson>,
    pub rollout: Option<GroupRolloutJson>,
    pub quarantine: Vec<Value>,
    /// Only the route of one group has these fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<Vec<Value>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub events: Option<Vec<DecisionJson>>,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct RollbackJson {
    pub until: Until,
    pub reason: String,
    pub shared: Option<ConfigId>,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct GroupRolloutJson {
    pub to: ConfigId,
    #[serde(flatten)]
    pub stage: StageJson,
    #[serde(default)]
    pub overtaken: Vec<ConfigId>,
    pub shared: Option<ConfigId>,
    #[serde(default)]
    pub joining: bool,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct SharedRolloutJson {
    pub id: ConfigId,
    pub since: String,
    #[serde(flatten)]
    pub stage: StageJson,
    pub groups: usize,
    pub names: Vec<String>,
    pub nodes: usize,
    pub failure: Option<String>,
}

/// The current step of a rollout, and the answers of its canaries.
#[derive(Debug, Deserialize, Serialize)]
pub struct StageJson {
    pub step: usize,
    pub steps: usize,
    pub acked: usize,
    pub nacked: usize,
    pub waiting: usize,
    /// `None` until the canaries have ACKed.
    pub soak_ends: Option<String>,
    /// A reason for a wait other than the soak time and the ACKs.
    pub waits_for: Option<String>,
    /// A sentence if nodes NACK the change, but too few to stop the rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct DecisionJson {
    pub at: String,
    /// A newer release can have further kinds.
    pub kind: Value,
    pub text: String,
}

impl DecisionJson {
    pub(crate) fn new(at: SystemTime, kind: EventKind, text: &str) -> Self {
        Self {
            at: crate::time::text(at),
            kind: serde_json::json!(kind),
            text: text.to_owned(),
        }
    }
}

#[derive(Debug, Default, Deserialize, Serialize)]
pub struct CommandsJson {
    pub enabled: bool,
    /// Newest first.
    pub log: Vec<CommandRecord>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct CommandRecord {
    #[serde(with = "crate::time")]
    pub at: SystemTime,
    pub command: String,
    pub target: String,
    pub author: String,
    pub reason: String,
    pub client: Option<String>,
    pub succeeded: bool,
    /// The summary of the command, or its error.
    pub result: String,
}

/// The response to a command.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct CommandReport {
    /// `false` for a dry run.
    pub done: bool,
    pub summary: String,
    pub warnings: Vec<String>,
    pub groups: Vec<AffectedGroup>,
    pub group_count: usize,
    /// The affected nodes on this replica.
    pub nodes: usize,
    /// The change for the nodes, if the command affects one group.
    pub diff: Option<DifferenceJson>,
    /// The target of a rollback of one group.
    pub to: Option<ConfigId>,
    /// Identifies the state for which the plan was made.
    pub expect: Option<String>,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct AffectedGroup {
    pub name: String,
    pub effect: String,
}

#[derive(Debug, Default, Deserialize, Serialize)]
pub struct ProgressJson {
    pub acked: usize,
    pub nacked: NamedReasons,
    pub waiting: NamedReasons,
    /// Nodes that keep a change which has not passed its rollout. The three fields above count them too.
    #[serde(default)]
    pub keeping: NamedReasons,
    /// Groups with a rollout in progress.
    pub rolling_out: NamedReasons,
    /// Groups whose nodes lack the content of the source for another reason.
    pub held: NamedReasons,
    /// Replicas that are unreachable, or serve another configuration than this one.
    pub replicas: NamedReasons,
    /// The replicas whose nodes are counted, if they have names. A replica that has never reached the list of replicas is unknown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub counted_replicas: Vec<String>,
    /// They concern nodes that count as ACKed too.
    #[serde(default)]
    pub notes: Vec<NoteJson>,
    /// The configuration that the requested group assigns to its nodes, except to canaries.
    pub configuration: Option<ConfigId>,
    /// The configuration of each group. Only replicas get it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub served: BTreeMap<String, ConfigId>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
pub struct NamedReasons {
    pub count: usize,
    pub first: Vec<NamedReason>,
}
