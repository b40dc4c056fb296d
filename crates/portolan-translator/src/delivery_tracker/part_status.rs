use std::fmt;
use std::sync::Arc;

use crate::Rejection;
use crate::report::part_error::PartError;

/// The state of a part in all groups that have it. Its `Display` output is a line for the status of your own object, such as
/// `ACKed by 48 of 50 nodes; NACKed by 2: …`, and [`state`](Self::state) is its summary.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartStatus {
    /// The groups that include the part or read its value. With 0, the part has not run, so it has no error either. Nodes can still
    /// serve its earlier result, and `withheld` then has the reason.
    pub groups: usize,
    /// The connected nodes of these groups.
    pub nodes: usize,
    /// The nodes that ACKed the present result of the part: its resources, and those of the functions that read its value. The
    /// delays, removals and NACKs of other resources do not count. The parts that it includes have their own status, or
    /// [a common one](crate::Publisher::part_status_with_includes). As in a [wait](crate::NodeOutcome::Acked), a node need not subscribe to them.
    pub acked: usize,
    /// The nodes that NACKed the result. A NACK does not name a virtual host or filter chain, so it counts for each part whose
    /// value has changed in the rejected resource since the node last ACKed it. For a [named](crate::tracked::Reader::name_virtual_host) piece,
    /// it counts only if no other piece of the resource changed at the same time. Otherwise all changed ones are `withheld`.
    /// So are the parts of several resources that a node NACKs together without their names, if any part of the group names a piece.
    pub nacked: usize,
    /// The nodes that disconnected in the last ten minutes, and lack the result. They are not among `nodes`, but may still serve: wait for
    /// 0 before you use a new root certificate. A node stops counting earlier if the loop has dropped its group, by default
    /// [60 s](crate::PublishLoopBuilder::with_linger) after its last node. A node that has moved to another replica counts too.
    pub disconnected: usize,
    /// One of the NACKs, without its entries for other clusters or listeners. Outside of named pieces, its message can still concern
    /// another object, and so another tenant.
    pub rejection: Option<Rejection>,
    /// The part failed, a check denied one of its resources or named pieces, or another part adds a different resource with the same name.
    pub error: Option<PartError>,
    /// The reason why nodes do not get the result of a part without an error: it must wait with another part, a gate denied the
    /// snapshot, or a rollback, rollout or quarantine holds it. Outside of named pieces, the text can contain the error of another object,
    /// and a held piece can count for other changed values in its resource. If any part of the group names a piece, a denial or failure
    /// of the whole model appears without its message, which is in the group's [report](crate::PublishReport). A rollback, a rollout or
    /// another part's quarantine then appears only with its kind.
    ///
    /// For a part without groups, it is the reason why nodes may still serve the part: its removal is held in one of these ways, or a
    /// connected node has not ACKed it.
    pub withheld: Option<Arc<str>>,
}

impl PartStatus {
    /// The summary of the fields: the first [`PartState`] that applies.
    #[must_use]
    pub fn state(&self) -> PartState {
        if self.error.is_some() {
            PartState::Failed
        } else if self.nacked > 0 {
            PartState::Nacked
        } else if self.withheld.is_some() {
            PartState::Withheld
        } else if self.groups == 0 {
            PartState::Unused
        } else if self.nodes == 0 || self.acked < self.nodes {
            PartState::Pending
        } else {
            PartState::Live
        }
    }
}

impl fmt::Display for PartStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(error) = &self.error {
            return write!(f, "failed: {error}");
        }
        if self.groups == 0 {
            return match &self.withheld {
                Some(reason) => write!(f, "may still serve; withheld: {reason}"),
                None => f.write_str("not used by any group"),
            };
        }
        write!(f, "ACKed by {} of {} nodes", self.acked, self.nodes)?;
        if self.disconnected > 0 {
            write!(f, "; {} more disconnected without it", self.disconnected)?;
        }
        if let Some(rejection) = &self.rejection {
            write!(f, "; NACKed by {}: {}", self.nacked, rejection.message())?;
        }
        match &self.withheld {
            Some(reason) => write!(f, "; withheld: {reason}"),
            None => Ok(()),
        }
    }
}

/// The summary of a [`PartStatus`]. Its `Display` output is the name in lower case, such as `live`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "lowercase")
)]
#[non_exhaustive]
pub enum PartState {
    /// The part has an [error](PartStatus::error). Nodes can still serve its last good result.
    Failed,
    /// A node has [NACKed](PartStatus::rejection) the result.
    Nacked,
    /// Nodes lack the result for [another reason](PartStatus::withheld), or may still serve a part that the model has removed.
    Withheld,
    /// No group has the part, and each connected node has ACKed its removal. Earlier connections can still drain.
    /// [Disconnected](PartStatus::disconnected) nodes delay this state only if their group has no connected node.
    ///
    /// The loop does not know the parts that were removed before its start. It remembers the last 10,000 published removals of each
    /// function, where each group counts separately.
    Unused,
    /// Some nodes have not answered yet, or no node is connected.
    Pending,
    /// At least one node is connected, and each connected node has ACKed the result. [Disconnected](PartStatus::disconnected) nodes
    /// do not count.
    Live,
}

impl fmt::Display for PartState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Failed => "failed",
            Self::Nacked => "nacked",
            Self::Withheld => "withheld",
            Self::Unused => "unused",
            Self::Pending => "pending",
            Self::Live => "live",
        })
    }
}
