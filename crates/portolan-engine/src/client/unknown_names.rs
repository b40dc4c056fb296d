//! Subscribed names that are probably mistakes, such as `greeter:50051` for `greeter`. They affect no response.
//!
//! A name counts only if it has not existed since the client subscribed to it. A removed resource is no mistake: a draining
//! listener keeps its subscriptions for minutes. The past of a name with which a client reconnects is unknown, so it counts only if a
//! published resource needs it.

use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, LISTENER, ROUTE, RUNTIME, SECRET, VIRTUAL_HOST,
};
use portolan_core::{Name, References, ResourceSet, Snapshot, TypeUrl};

use super::TypeState;
use crate::ClientFeatures;

/// A few examples are enough, and a client can invent any number of names.
const MAX_NAMES: usize = 10;

/// A client cannot work without these resources. The user's own types may be optional.
static REQUIRED_TYPES: [TypeUrl; 6] =
    [CLUSTER, ENDPOINT, EXTENSION_CONFIG, LISTENER, ROUTE, SECRET];

/// The unknown names of a stream that the driver has not taken yet, oldest first.
#[derive(Debug, Default)]
pub(crate) struct UnknownNames(Vec<UnknownName>);

#[derive(Debug)]
struct UnknownName {
    type_url: TypeUrl,
    name: Name,
    since: Duration,
}

impl UnknownNames {
    /// Adds the new subscriptions of a type that `published` lacks. Their pending replies identify them, so the turn calls this
    /// before it answers them from the set `permitted`.
    pub(crate) fn note_subscriptions(
        &mut self,
        state: &TypeState,
        features: ClientFeatures,
        references: &dyn References,
        permitted: &ResourceSet,
        published: &Snapshot,
        now: Duration,
    ) {
        let replies = &state.replies;
        // Envoy starts without a missing layer, so only the log shows a misspelt name.
        let is_layer_of_envoy = *state.url() == RUNTIME && features.keeps_absent_layers();
        let is_reported = is_layer_of_envoy || REQUIRED_TYPES.contains(state.url());
        if replies.is_empty() || state.is_on_request(features) || !is_reported {
            return;
        }
        let candidates = if replies.is_initial() {
            state.names_without_resource(permitted)
        } else {
            replies.new_subscriptions().cloned().collect()
        };
        let is_needed = |name: &Name| {
            let mut users = published.referrers(references, state.url(), name);
            users.any(|user| user.reference().is_needed())
        };
        for name in candidates {
            if self.0.len() == MAX_NAMES {
                return;
            }
            let is_same =
                |known: &UnknownName| known.name == name && known.type_url == *state.url();
            let is_mistake =
                state.is_unpublished(&name, published) && (!replies.resumes() || is_needed(&name));
            if is_mistake && !self.0.iter().any(is_same) {
                self.0.push(UnknownName {
                    type_url: state.url().clone(),
                    name,
                    since: now,
                });
            }
        }
    }

    /// Forgets the names that exist now.
    pub(crate) fn forget_published(&mut self, types: &[TypeState], published: &Snapshot) {
        self.retain(types, |state, name| state.is_unpublished(name, published));
    }

    pub(crate) fn forget_unsubscribed(&mut self, types: &[TypeState]) {
        self.retain(types, |state, name| {
            state.subscription.names().contains(name)
        });
    }

    fn retain(&mut self, types: &[TypeState], keeps: impl Fn(&TypeState, &Name) -> bool) {
        self.0.retain(|unknown| {
            let state = types.iter().find(|state| *state.url() == unknown.type_url);
            state.is_some_and(|state| keeps(state, &unknown.name))
        });
    }

    pub(crate) fn oldest(&self) -> Option<Duration> {
        self.0.first().map(|unknown| unknown.since)
    }

    /// Takes the names of one type that were subscribed until this time.
    pub(crate) fn take(&mut self, subscribed_until: Duration) -> Option<(TypeUrl, Vec<Name>)> {
        let oldest = self.0.first()?;
        if oldest.since > subscribed_until {
            return None;
        }
        let type_url = oldest.type_url.clone();
        let due = self.0.extract_if(.., |unknown| {
            unknown.since <= subscribed_until && unknown.type_url == type_url
        });
        let names = due.map(|unknown| unknown.name).collect();
        Some((type_url, names))
    }
}

impl TypeState {
    /// Whether the names come from the client's traffic or start lookups, so that some of them are expected to be missing.
    pub(crate) fn is_on_request(&self, features: ClientFeatures) -> bool {
        let is_on_demand_cluster = *self.url() == CLUSTER && features.names_clusters_on_demand();
        self.has_lookups
            || self.subscription.is_wildcard()
            || *self.url() == VIRTUAL_HOST
            || is_on_demand_cluster
    }

    /// The subscribed names that a permitted set lacks, or has as pending. After a reconnect, a transition has a pending entry for each
    /// name whose resource the client may have, whether or not it has ever existed.
    fn names_without_resource(&self, permitted: &ResourceSet) -> Vec<Name> {
        let subscribed = self.subscription.names();
        let mut names = subscribed.missing_in(permitted);
        if self.replies.resumes() {
            names.extend(
                permitted
                    .pending()
                    .filter(|name| subscribed.contains(name))
                    .cloned(),
            );
        }
        names
    }

    /// Whether a snapshot has this type, but no resource, error or pending entry for the name. An empty collection exists.
    pub(crate) fn is_unpublished(&self, name: &Name, published: &Snapshot) -> bool {
        let Some(set) = published.set(self.url()) else {
            return false;
        };
        set.held(name).is_none()
            && !name.is_glob()
            && self.subscription.resolve(set, name).next().is_none()
    }
}
