//! The inputs and the result of composing the response for one type.

use alloc::vec::Vec;

use portolan_core::{Name, Snapshot};

use super::diff::Changes;
use super::payload::Payload;
use crate::SessionConfig;
use crate::transition::Planner;

/// The conditions for the response of a type, besides the state of the type.
#[derive(Debug)]
pub(super) struct ResponseContext<'a> {
    pub(super) config: &'a SessionConfig,
    pub(super) snapshot: &'a Snapshot,
    pub(super) planner: &'a Planner,
    /// Whether changes wait. Only pending replies are sent.
    pub(super) is_paced: bool,
    /// Names that are reported as removed if a wildcard covers nothing, because the client waits for a non-empty response.
    pub(super) placeholders: Vec<Name>,
}

/// The response for a type.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) payload: Option<Payload>,
    /// Whether the client, after this response, has everything that it subscribes to. The whole set then counts as delivered, so a wrong
    /// `true` loses a change. With `false`, the stream cannot settle in this turn.
    pub(super) is_complete: bool,
    /// Whether new or changed resources wait, and not only removals. Only then do later types wait too.
    pub(super) delays_upserts: bool,
}

impl Outcome {
    pub(super) fn new(payload: Option<Payload>, is_complete: bool, changes: &Changes) -> Self {
        Self {
            payload,
            is_complete,
            delays_upserts: !is_complete && !changes.upserts().is_empty(),
        }
    }

    pub(super) const fn complete(payload: Payload) -> Self {
        Self {
            payload: Some(payload),
            is_complete: true,
            delays_upserts: false,
        }
    }
}
