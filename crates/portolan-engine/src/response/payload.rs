use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use portolan_core::{MissingName, Name, Resource, Selection};

use crate::client::{ResponseNames, TypeState};
use crate::message::Heartbeat;
use crate::{Reason, Variant};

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
    /// The resources that may be new or changed for the client. Their references cause re-sends (`resend_endpoints` and others) and
    /// expected requests. A surplus one costs such a re-send or wait, but a lacking one can leave a cluster or listener warming.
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

    /// The payload without resources that the client unsubscribed from, and without removals that the reply to a new
    /// subscription reports from newer data.
    pub(super) fn still_subscribed(mut self, state: &TypeState, by_alias: &BTreeSet<Name>) -> Self {
        let subscription = &state.subscription;
        let replies = &state.replies;
        if !self.resources.iter().all(|r| subscription.covers(r)) {
            let rest = self.resources.iter().filter(|r| subscription.covers(r));
            self.resources = Selection::of(rest.cloned());
        }
        let is_subscribed = |name: &Name| subscription.covers_name(name) || by_alias.contains(name);
        self.removed
            .retain(|name| is_subscribed(name) && !replies.is_subscribed(name));
        self.missing.retain(|name| subscription.covers_name(name));
        self
    }
}

/// Whether responses report removals. SotW cannot do so for partial types (C-134). Removed secrets and extension configurations
/// are not reported either: clients NACK such a response, or drop the filters and listeners that use them.
pub(super) fn reports_removals(state: &TypeState) -> bool {
    state.subscription.variant() == Variant::Delta
        && state.resource_type.missing_name() != MissingName::Silent
}

/// Reports resources with errors to delta clients that ignore `resource_errors`: a resource that does not exist is also listed
/// as removed (C-366). A client that requested a virtual host waits for a resource without a body, which replaces the error,
/// because no name is reported twice (C-359).
pub(super) fn report_missing(payload: &mut Payload, state: &TypeState) {
    let errors = payload.resources.clone().take_failed();
    if errors.is_empty() || !reports_removals(state) {
        return;
    }
    let needs_resource = |entry: &Resource| {
        let is_requested = |name: &str| state.replies.is_subscribed(name);
        let is_requested =
            state.replies.is_initial() || state.subscription.names_any(entry, is_requested);
        state.resource_type.missing_name() == MissingName::EmptyResource && is_requested
    };
    let (missing, errors): (Vec<_>, Vec<_>) = errors.into_iter().partition(needs_resource);
    let is_not_found = |entry: &&Resource| entry.failure().is_some_and(|f| f.is_not_found());
    add_names(&mut payload.removed, errors.iter().filter(is_not_found));
    if !missing.is_empty() {
        let is_missing = |entry: &&Resource| needs_resource(entry) && entry.failure().is_some();
        let rest = payload.resources.iter().filter(|entry| !is_missing(entry));
        payload.resources = Selection::of(rest.cloned().collect::<Vec<_>>());
        add_names(&mut payload.missing, missing.iter());
    }
}

/// Adds names to a sorted list.
fn add_names<'a>(names: &mut Vec<Name>, entries: impl Iterator<Item = &'a Resource>) {
    names.extend(entries.map(|entry| entry.name().clone()));
    names.sort_unstable();
    names.dedup();
}
