//! Decides whether a node has rejected a listener change, which then drains nothing.

use std::time::SystemTime;

use portolan_core::Resource;
use portolan_core::internal::nack_text::NackText;
use portolan_core::well_known::LISTENER;
use portolan_server::{NodeStatus, RejectionStatus, ResponseStatus};

/// A node's current LDS NACK.
#[derive(Clone, Debug)]
pub(crate) struct ListenerNack {
    rejection: RejectionStatus,
    last_ack: Option<SystemTime>,
}

impl ListenerNack {
    pub(crate) fn of(node: &NodeStatus) -> Option<Self> {
        let mut streams = node.streams().iter().rev();
        let listeners = streams.find_map(|stream| stream.of_type(&LISTENER))?;
        Some(Self {
            rejection: listeners.rejection()?.clone(),
            last_ack: listeners.accepted().map(ResponseStatus::at),
        })
    }

    /// Whether the node keeps this resource, which a publication replaced at `changed`.
    pub(super) fn keeps(&self, resource: &Resource, changed: SystemTime) -> bool {
        if *resource.type_url() != LISTENER {
            return false;
        }
        // After an ACK, the NACK can be for a later change that drains nothing itself.
        let has_acked_since = self.last_ack >= Some(changed);
        if has_acked_since {
            return false;
        }
        // Without a list, the node has applied nothing since its last ACK.
        let text = NackText::read(self.rejection.message());
        text.entries() == 0 || text.lists(resource.name())
    }
}
