//! Composes and sends responses.

mod delivery;
mod diff;
mod encoding;
mod find_invalid;
mod full_state;
mod partial;
mod record;
mod refresh;
mod renew_leases;
mod resend_endpoints;
mod resend_for_config_source;
mod resend_hosts;
mod resend_resumed;
mod resource_errors;
mod send;
mod send_nack_marks;
mod sotw_secrets;
mod split;
mod turn;
pub(crate) mod version;

use alloc::vec::Vec;

use portolan_core::{MissingName, Name, ResourceSet, Selection, Snapshot};

use self::diff::Changes;
pub(crate) use self::encoding::Encoding;
pub(crate) use self::resend_for_config_source::ConfigSourceResends;
pub(crate) use self::turn::Turns;
use crate::client::{ResponseNames, TypeState};
use crate::message::Heartbeat;
use crate::transition::Planner;
use crate::{Reason, SessionConfig, Variant};

/// The content of a response, which gets its version and nonce when it is sent.
#[derive(Debug)]
pub(crate) struct Payload {
    pub(crate) reason: Reason,
    /// Resources, and the errors that replace some of them.
    pub(crate) resources: Selection,
    pub(crate) heartbeats: Vec<Heartbeat>,
    /// Names for which a resource without a body reports that they do not exist.
    pub(crate) missing: Vec<Name>,
    pub(crate) removed: Vec<Name>,
    /// The names that a NACK of the response concerns.
    pub(crate) names: ResponseNames,
    /// The resources that are new or changed for the client.
    pub(crate) fresh: Selection,
}

impl Payload {
    /// New or changed resources only.
    pub(crate) fn new(reason: Reason, resources: Selection) -> Self {
        Self {
            reason,
            fresh: resources.clone(),
            names: ResponseNames::Selected(resources.clone()),
            resources,
            heartbeats: Vec::new(),
            missing: Vec::new(),
            removed: Vec::new(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.resources.is_empty() && self.removed.is_empty() && self.missing.is_empty()
    }
}

/// The conditions for the response of a type, besides the state of the type.
#[derive(Debug)]
struct Context<'a> {
    config: &'a SessionConfig,
    snapshot: &'a Snapshot,
    planner: &'a Planner,
    /// Whether changes wait. Only pending replies are sent.
    is_paced: bool,
    /// Names that are reported as removed if a wildcard covers nothing, because the client waits for a non-empty response.
    placeholders: Vec<Name>,
}

/// The response for a type.
#[derive(Debug)]
struct Outcome {
    payload: Option<Payload>,
    /// Whether the client, after this response, has everything that it subscribes to.
    is_complete: bool,
    /// Whether new or changed resources wait, and not only removals.
    delays_upserts: bool,
}

impl Outcome {
    fn new(payload: Option<Payload>, is_complete: bool, changes: &Changes) -> Self {
        Self {
            payload,
            is_complete,
            delays_upserts: !is_complete && !changes.upserts().is_empty(),
        }
    }

    const fn complete(payload: Payload) -> Self {
        Self {
            payload: Some(payload),
            is_complete: true,
            delays_upserts: false,
        }
    }
}

/// Composes the response for a type.
fn compose(state: &TypeState, set: &ResourceSet, context: &Context<'_>) -> Outcome {
    if state.is_full_state() {
        return full_state::compose(state, set, context);
    }
    let mut outcome = partial::compose(state, set, context);
    if state.is_complete() && state.replies.refresh() && outcome.payload.is_none() {
        outcome.payload = Some(Payload::new(Reason::Refresh, Selection::none()));
    }
    if let Some(payload) = &mut outcome.payload {
        resource_errors::report_missing(payload, state);
    }
    outcome
}

/// Whether responses report removals. SotW cannot do so for partial types (C-134). Removed secrets and extension configurations
/// are not reported either: clients NACK such a response, or drop the filters and listeners that use them.
fn reports_removals(state: &TypeState) -> bool {
    state.subscription.variant() == Variant::Delta
        && state.resource_type.missing_name() != MissingName::Silent
}
