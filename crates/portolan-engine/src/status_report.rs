//! The resources of a client, one by one. It is computed on request, so that a stream need not store it.

use alloc::vec::Vec;

use portolan_core::{Name, Resource, ResourceSet, TypeUrl, Version, View};

use crate::client::{Client, TypeState};
use crate::response::version;

/// The resources of one type that a client subscribes to.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Holdings {
    /// The type.
    pub type_url: TypeUrl,
    /// Whether the client has a wildcard subscription.
    pub wildcard: bool,
    /// The version of the newest publication, or `None` if nothing is published for the client.
    pub latest_version: Option<Version>,
    /// The resources, sorted by name.
    pub resources: Vec<HeldResource>,
    /// The subscribed names that neither the client nor the newest publication has, except for resources on request.
    #[doc(hidden)]
    pub unpublished: Vec<Name>,
}

/// A resource that a client subscribes to.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct HeldResource {
    /// The name.
    pub name: Name,
    /// The client's answer to the newest version that it was sent.
    pub state: HoldingState,
    /// The newest version that the client was sent. `None` if there is none, or if the cache does not store it any more.
    pub resource: Option<Resource>,
}

/// The answer of a client to a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HoldingState {
    /// The client ACKed the resource, or had this version when it reconnected.
    Acked,
    /// The client has not answered yet.
    Sent,
    /// The client NACKed a response with this resource. It may have applied the resource nevertheless.
    Nacked,
    /// The client has no resource with this name: there is none, or the server has not sent it yet.
    Missing,
}

impl Client {
    pub(crate) fn holdings(&self, view: &dyn View) -> Vec<Holdings> {
        let publication = view.load();
        let snapshot = publication.as_ref().map(|newest| newest.snapshot());
        let of_type = |state: &TypeState| {
            let newest = snapshot.and_then(|snapshot| snapshot.set(state.url()));
            let former = view.history(state.url());
            let sets: Vec<_> = newest.into_iter().chain(&former).collect();
            let resources = state.held_resources(&sets);
            let mut unpublished = Vec::new();
            if let Some(snapshot) = snapshot
                && !state.is_on_request(self.stream.features)
            {
                for held in &resources {
                    let is_missing = held.state == HoldingState::Missing;
                    if is_missing && state.is_unpublished(&held.name, snapshot) {
                        unpublished.push(held.name.clone());
                    }
                }
            }
            Holdings {
                type_url: state.url().clone(),
                wildcard: state.subscription.is_wildcard(),
                latest_version: snapshot
                    .map(|snapshot| version::of(state.url(), &state.subscription, snapshot)),
                resources,
                unpublished,
            }
        };
        self.types.iter().map(of_type).collect()
    }
}

impl TypeState {
    /// The subscribed resources. `sets` contain their bodies, newest first.
    fn held_resources(&self, sets: &[&ResourceSet]) -> Vec<HeldResource> {
        let held = self.delivered.contents(&self.subscription, sets);
        let is_held = |name: &Name| {
            let resolve = |set| self.subscription.resolve(set, name);
            let mut resolved = sets.iter().copied().flat_map(resolve);
            held.contains_key(name) || resolved.any(|resource| held.contains_key(resource.name()))
        };
        let names = self.subscription.names().iter();
        let missing = names
            .filter(|name| !is_held(name))
            .map(|name| HeldResource {
                name: name.clone(),
                state: HoldingState::Missing,
                resource: None,
            });
        let mut resources: Vec<_> = missing.collect();
        resources.extend(held.into_iter().map(|(name, resource)| HeldResource {
            state: self.holding_state(&name),
            name,
            resource,
        }));
        resources.sort_by(|a, b| a.name.cmp(&b.name));
        resources
    }

    fn holding_state(&self, name: &Name) -> HoldingState {
        if self.in_flight.awaits_name(name, None) {
            HoldingState::Sent
        } else if self.nacked.may_be_invalid(name) {
            HoldingState::Nacked
        } else {
            HoldingState::Acked
        }
    }
}
