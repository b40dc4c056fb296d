use alloc::vec::Vec;

use bytes::Bytes;
use portolan_core::{Name, ResourceSet, ResourceType, Snapshot, Version};

use super::new_type::NewType;
use crate::client::{
    Client, Delivered, EarlyNames, InitialReply, ReplyReason, TypeState, UnackedResources,
};
use crate::message::DeltaRequest;
use crate::subscription::update::{SubscriptionUpdate, text};
use crate::transition::InitialVersions;
use crate::{ClientFeatures, ProtocolError};

/// Reads the ACK or NACK, then the change of the subscription, and then notes the replies that it needs.
pub(super) fn handle(
    client: &mut Client,
    request: DeltaRequest,
    published: Option<&Snapshot>,
) -> Result<Option<NewType>, ProtocolError> {
    let (at, is_first) = client.requested_type(&request.type_url)?;
    if !is_first {
        client.answered(at, &request.nonce, request.error);
    }
    let versions = if is_first {
        request.initial_versions
    } else {
        // Only those of the first request count (C-175).
        Vec::new()
    };
    client.check_delta_names(at, &request.subscribe, &versions)?;

    let legacy_wildcard = is_first && client.has_legacy_wildcard(at);
    let state = &mut client.types[at];
    let had_wildcard = state.subscription.is_wildcard();
    let subscribe = &request.subscribe;
    let unsubscribe = &request.unsubscribe;
    // `start_with_all` is only a faster way to the result of `apply_delta`.
    let change = if is_first
        && unsubscribe.is_empty()
        && let Some(all) = state.start_with_all(subscribe, published)
    {
        Ok(all)
    } else {
        state
            .subscription
            .apply_delta(subscribe, unsubscribe, legacy_wildcard)
    };
    let mut change = change.map_err(|invalid| state.invalid_name(invalid))?;
    if !versions.is_empty() {
        client.read_claims(at, &versions, unsubscribe, &mut change)?;
    }
    let state = &mut client.types[at];
    state.forget_nacked(&change, had_wildcard);
    state.update_delivered(&change, had_wildcard);
    if is_first {
        let early = client.early_replies(at);
        if !versions.is_empty() {
            client.restore_remembered_nacks(at);
            if let Some(false_acks) = &mut client.types[at].nacked.false_acks {
                false_acks.read_versions(&versions);
            }
        }
        let unacked = client.unacked_of(at).cloned();
        let features = client.stream.features;
        let state = &mut client.types[at];
        let published = published.and_then(|snapshot| snapshot.set(state.url()));
        state.start_delta(&versions, published, early, unacked.as_ref(), features)?;
    } else {
        state.reply_to_delta(&change);
    }
    client.subscribed_to(at, change);
    client.check_pending_replies(at)?;
    if !is_first {
        return Ok(None);
    }
    if client.types[at].delivered.claims_anything() {
        Ok(Some((at, InitialVersions::Versions)))
    } else {
        Ok(Some((at, InitialVersions::Nothing)))
    }
}

impl Client {
    /// Subscribes to the names in `initial_resource_versions`, if they count as subscriptions for this client. `change` is the
    /// effect of the rest of the request, so the wildcard is decided already.
    fn read_claims(
        &mut self,
        at: usize,
        versions: &[(Bytes, Bytes)],
        unsubscribe: &[Bytes],
        change: &mut SubscriptionUpdate,
    ) -> Result<(), ProtocolError> {
        let features = self.stream.features;
        let state = &mut self.types[at];
        state.may_lose_claims = features.may_lose_claims();
        if !features.claims_as_subscriptions() {
            return Ok(());
        }
        let names = state.subscription.unsubscribed_claims(versions);
        let names = names.map_err(|invalid| state.invalid_name(invalid))?;
        self.check_claimed_names(at, &names, versions)?;
        let state = &mut self.types[at];
        let added = state.subscription.add_claims(&names, unsubscribe, change);
        added.map_err(|invalid| state.invalid_name(invalid))
    }

    /// The names that need a reply to the first request of a type, even if the client has their current version. If endpoints
    /// are requested before their clusters, or on a stream of their own, a cluster warms until they arrive (C-268).
    fn early_replies(&mut self, at: usize) -> EarlyNames {
        let url = self.types[at].url();
        let early = self.early_replies.take(url);
        let is_parent = |t: &ResourceType| t.resent_child() == Some(url);
        let has_parent = self.stream.config.types().iter().any(is_parent);
        let is_before_parent =
            has_parent && !self.types.iter().any(|s| is_parent(&s.resource_type));
        if is_before_parent || self.may_await_members(at) {
            EarlyNames::All
        } else {
            early
        }
    }
}

impl TypeState {
    /// Replies to the first request.
    fn start_delta(
        &mut self,
        versions: &[(Bytes, Bytes)],
        published: Option<&ResourceSet>,
        early: EarlyNames,
        unacked: Option<&UnackedResources>,
        features: ClientFeatures,
    ) -> Result<(), ProtocolError> {
        self.delivered = self.claimed_versions(versions, published, unacked)?;
        // A full reply also has the resources whose claimed version is current.
        let trusts_none =
            matches!(early, EarlyNames::All) || unacked.is_some_and(UnackedResources::is_all);
        let reply = if versions.is_empty() || trusts_none {
            InitialReply::Full { resumes: false }
        } else {
            InitialReply::ResumeVersions {
                even_if_empty: features.awaits_first_response(),
            }
        };
        self.replies.start(reply, self.subscription.is_wildcard());
        if let EarlyNames::These(names) = early {
            names.iter().for_each(|name| self.resend(name));
        }
        Ok(())
    }

    /// The versions that a client names in `initial_resource_versions`. By default they are not a subscription (C-173).
    ///
    /// A client that subscribes to an alias names the version of the resource's own name. Whether it is subscribed to that
    /// resource is known when the resource is compared, so no version is left out here.
    fn claimed_versions(
        &self,
        versions: &[(Bytes, Bytes)],
        published: Option<&ResourceSet>,
        unacked: Option<&UnackedResources>,
    ) -> Result<Delivered, ProtocolError> {
        let trusts_all = unacked.is_none();
        if trusts_all
            && let Some(published) = published
            && let Some(delivered) = Delivered::claimed_beside(versions, published)
        {
            return Ok(delivered);
        }
        let text = |bytes| {
            text(bytes, "initial_resource_versions").map_err(|invalid| self.invalid_name(invalid))
        };
        let mut claims = Vec::with_capacity(versions.len());
        for (name, version) in versions {
            let name = Name::from(text(name)?);
            let version = text(version)?;
            // That the client has some version is true in any case. No resource has the empty one.
            let is_trusted = unacked.is_none_or(|unacked| unacked.trusts_resource(&name, version));
            claims.push((name, Version::from(if is_trusted { version } else { "" })));
        }
        Ok(Delivered::claimed(claims.into_iter()))
    }

    /// Each name that the client subscribes to needs a reply, new or not (C-154), and under a wildcard also each name that it
    /// unsubscribes from (C-167).
    fn reply_to_delta(&mut self, change: &SubscriptionUpdate) {
        self.update_wildcard_reply(change);
        if change.wildcard_requested {
            self.replies.require_full();
        }
        let subscription = &self.subscription;
        for name in &change.removed {
            if subscription.is_wildcard() {
                self.replies.add(name.clone(), ReplyReason::Unsubscribed);
            } else if self.delivered.may_have_identifiers(name, subscription) {
                // A client may delete the resource with the name, though it is subscribed to another identifier.
                self.replies
                    .add(name.clone(), ReplyReason::OtherIdentifiers);
            } else {
                self.replies.remove(name);
            }
        }
        for name in &change.requested {
            self.replies.add(name.clone(), ReplyReason::Subscribed);
        }
    }
}
