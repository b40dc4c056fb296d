//! The status of a part. `part_state` has its state in one group, `part_states` stores these, and `sources` adds the answers of the nodes.

pub(super) mod part_state;
pub(super) mod part_states;
pub(super) mod sources;
pub(super) mod touched_keys;
pub(super) mod watch;

use std::fmt;
use std::sync::Arc;

use super::PartError;
use crate::Rejection;

/// The state of a part in all groups that have it. Its `Display` output is a line for the status of your own object, such as
/// `ACKed by 48 of 50 nodes; NACKed by 2: …`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartStatus {
    /// The groups that include the part or read its value. With 0, the part has not run, so it has no error either. A held or stored
    /// piece can still use a resource that the part added earlier.
    pub groups: usize,
    /// The connected nodes of these groups.
    pub nodes: usize,
    /// The nodes that ACKed the present result of the part: its resources, and those of the functions that read its value. The
    /// delays, removals and NACKs of other resources do not count. The parts that it includes have their own status, or
    /// [a common one](crate::Publisher::part_status_with_includes). As in a [wait](crate::NodeOutcome::Acked), a node need not subscribe to them.
    pub acked: usize,
    /// The nodes that NACKed the result. A NACK does not name a virtual host or filter chain, so it counts for each part whose
    /// value has changed in the rejected resource since the node last ACKed it. For a [named](super::Reader::name_virtual_host) piece,
    /// it counts only if no other piece of the resource changed at the same time. Otherwise all changed ones are `withheld`.
    /// So are the parts of several resources that a node NACKs together without their names, if any part of the group names a piece.
    pub nacked: usize,
    /// The nodes that disconnected in the last ten minutes, and lack the result. They are not among `nodes`, but may still serve: wait for
    /// 0 before you use a new root certificate. A node stops counting earlier if the loop has dropped its group, by default
    /// [60 s](crate::PublishLoopBuilder::with_linger) after its last node. A node that has moved to another replica counts too.
    pub disconnected: usize,
    /// One of the NACKs. Outside of named pieces, its message can concern another object, and so another tenant.
    pub rejection: Option<Rejection>,
    /// The part failed, a check denied one of its resources or named pieces, or another part adds a different resource with the same name.
    pub error: Option<PartError>,
    /// The reason why nodes do not get the result of a part without an error: it must wait with another part, a gate denied the
    /// snapshot, or a rollback, rollout or quarantine holds it. Outside of named pieces, the text can contain the error of another object,
    /// and a held piece can count for other changed values in its resource. If any part of the group names a piece, a denial or failure
    /// of the whole model appears without its message, which is in the group's [report](crate::PublishReport).
    pub withheld: Option<Arc<str>>,
}

impl fmt::Display for PartStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(error) = &self.error {
            return write!(f, "failed: {error}");
        }
        if self.groups == 0 {
            return f.write_str("not used by any group");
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
