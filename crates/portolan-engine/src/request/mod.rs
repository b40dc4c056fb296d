//! Reads requests. A request may ACK or NACK a response, change the subscription, and resume an earlier stream.

mod ack;
mod confirm;
mod delta;
mod escape;
mod late_nack;
mod limits;
mod new_type;
mod sotw;

use alloc::vec::Vec;

use bytes::Bytes;
use portolan_core::{Name, ResourceType, ResourceTypes, Snapshot};

use self::escape::escape;
pub(crate) use self::limits::Load;
use self::new_type::NewType;
use crate::client::{Client, Reopened, TypeState};
use crate::config::Scope;
use crate::message::Request;
use crate::subscription::update::{InvalidName, SubscriptionUpdate};
use crate::{Event, ProtocolError, Variant};

/// Longest part of a foreign type URL that an error repeats.
const MAX_ECHO: usize = 256;

impl Client {
    /// Reads a request. `published` is any recent snapshot, whose names a subscription can share.
    ///
    /// # Errors
    /// The client broke the protocol, so that its stream must end.
    pub(crate) fn handle(
        &mut self,
        request: Request,
        published: Option<&Snapshot>,
    ) -> Result<Option<NewType>, ProtocolError> {
        match (self.stream.variant, request) {
            (Variant::Sotw, Request::Sotw(request)) => sotw::handle(self, request, published),
            (Variant::Delta, Request::Delta(request)) => delta::handle(self, request, published),
            (expected, request) => Err(ProtocolError::WrongVariant {
                expected,
                found: match request {
                    Request::Sotw(_) => Variant::Sotw,
                    Request::Delta(_) => Variant::Delta,
                },
            }),
        }
    }

    /// Finds the type of a request. Returns its place, and whether this is its first request.
    fn requested_type(&mut self, type_url: &str) -> Result<(usize, bool), ProtocolError> {
        let mut known = self.types.iter();
        if let Some(at) = known.position(|state| state.url().as_str() == type_url) {
            return Ok((at, false));
        }
        let stream = &self.stream;
        let resource_type = resolve(&stream.scope, stream.config.types(), type_url)?;
        if resource_type.per_source() {
            self.read_first_references_to(resource_type.url());
        }
        let (at, is_first) = self.request_type(resource_type)?;
        if is_first {
            let state = &self.types[at];
            let type_url = state.url().clone();
            let is_registered = self.stream.config.types().contains(&type_url);
            if !is_registered && matches!(self.stream.scope, Scope::Aggregated) {
                let type_url = type_url.clone();
                self.events.push_back(Event::UnregisteredType { type_url });
            }
            if !state.is_supported() {
                let variant = self.stream.variant;
                self.events
                    .push_back(Event::UnsupportedVariant { type_url, variant });
            }
        }
        Ok((at, is_first))
    }

    /// Whether a first request without names subscribes to all resources of a type.
    fn has_legacy_wildcard(&self, at: usize) -> bool {
        let stream = &self.stream;
        let resource_type = &self.types[at].resource_type;
        stream
            .config
            .has_legacy_wildcard(resource_type, stream.features)
    }

    /// Notes the new subscription outside of its type, and reports it. Call this after the request has updated the replies and claims.
    fn subscribed_to(&mut self, at: usize, change: SubscriptionUpdate) {
        self.types[at].has_new_names |= !change.added.is_empty();
        let state = &self.types[at];
        let type_url = state.url();
        let subscription = &state.subscription;
        // A reconnecting client requests the names of its previous stream, whether it has read a response or not.
        if !state.replies.resumes() && !state.delivered.claims_anything() {
            self.read_progress.subscribed(type_url, &change.added);
        }
        if change.legacy_dropped && !subscription.names().is_empty() {
            let type_url = type_url.clone();
            self.events.push_back(Event::WildcardDropped { type_url });
        }
        let SubscriptionUpdate { added, removed, .. } = change;
        if !change.wildcard_changed && added.is_empty() && removed.is_empty() {
            return;
        }
        let type_url = type_url.clone();
        let added = added.into_shared();
        let wildcard = subscription.is_wildcard();
        if wildcard || !added.is_empty() {
            self.types[at].activity.reopen(Reopened::ForNextTurn);
            self.new_subscriptions.add(&type_url, &added);
        }
        self.events.push_back(Event::SubscriptionChanged {
            type_url,
            added,
            removed,
            wildcard,
        });
    }
}

impl TypeState {
    fn start_with_all(
        &mut self,
        names: &[Bytes],
        published: Option<&Snapshot>,
    ) -> Option<SubscriptionUpdate> {
        let set = published?.set(self.url())?;
        self.subscription.start_with_all(names, set)
    }

    fn invalid_name(&self, InvalidName(field): InvalidName) -> ProtocolError {
        ProtocolError::InvalidText {
            type_url: self.url().clone(),
            field,
        }
    }

    /// Adapts the delivered resources to a new subscription.
    ///
    /// The client does not have resources that it subscribed to just now, unless its wildcard covered them. It deletes those
    /// of a wildcard that ended (C-165), and those that it claimed under a name that it unsubscribed from (C-151).
    fn update_delivered(&mut self, change: &SubscriptionUpdate, had_wildcard: bool) {
        let subscription = &self.subscription;
        if !subscription.is_wildcard() {
            for name in &change.removed {
                self.delivered.forget_claim(name);
            }
        }
        self.delivered
            .subscribe(&change.added, had_wildcard, subscription);
        if change.wildcard_changed {
            let names = subscription.names().iter().chain(&change.removed);
            let mut names: Vec<_> = names.collect();
            names.sort_unstable();
            self.delivered.retain(&names, subscription);
        }
    }

    /// Replies to a new wildcard. If a wildcard ended, the replies that only it required are dropped.
    fn update_wildcard_reply(&mut self, change: &SubscriptionUpdate) {
        let subscription = &self.subscription;
        let replies = &mut self.replies;
        if subscription.is_wildcard() {
            replies.set_wildcard(replies.wildcard() || change.wildcard_requested);
        } else if change.wildcard_changed {
            replies.end_wildcard(|name| subscription.names().contains(name));
        } else {
            replies.set_wildcard(false);
        }
    }

    /// A NACKed name that the client unsubscribes from is like any other when the client subscribes again.
    fn forget_nacked(&mut self, change: &SubscriptionUpdate, had_wildcard: bool) {
        let subscription = &self.subscription;
        let suspects = &mut self.nacked.suspects;
        if !had_wildcard {
            suspects.forget(&change.added);
        }
        if !subscription.is_wildcard() {
            suspects.forget(&change.removed);
        }
        if had_wildcard != subscription.is_wildcard() {
            // A wildcard that starts covers the former names.
            let was_subscribed = |name: &Name| change.removed.binary_search(name).is_ok();
            suspects.retain(|name, _| {
                subscription.names_name(name) || (!had_wildcard && was_subscribed(name))
            });
        }
    }
}

/// The type of a request (C-037 to C-039).
pub(crate) fn resolve(
    scope: &Scope,
    types: &ResourceTypes,
    type_url: &str,
) -> Result<ResourceType, ProtocolError> {
    limits::check_type_url(type_url)?;
    match scope {
        Scope::Aggregated if type_url.is_empty() => Err(ProtocolError::EmptyTypeUrl),
        Scope::Aggregated => Ok(types.get(type_url)),
        Scope::Single(only) if type_url.is_empty() || only.url().as_str() == type_url => {
            Ok(only.clone())
        }
        Scope::Single(only) => Err(ProtocolError::WrongType {
            expected: only.url().clone(),
            found: escape(type_url, MAX_ECHO),
        }),
    }
}
