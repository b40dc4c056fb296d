use alloc::collections::BTreeMap;

use portolan_core::{Name, Resource, ResourceSet, Selection};

use super::Payload;
use crate::client::{ResponseNames, TypeState};

/// Completes a SotW response of a type whose clients NACK responses that lack a subscribed resource
/// ([`SotwMode::Complete`](portolan_core::SotwMode::Complete)): adds every other subscribed resource as the client has it.
/// Removed resources stay, and NACKed ones are replaced by their last ACKed version.
pub(super) fn complete(payload: &mut Payload, state: &TypeState, set: &ResourceSet) {
    let subscription = &state.subscription;
    let nacked = &state.nacked;
    let current = subscription.select(set);
    let in_flight = state.in_flight.awaited().filter_map(|names| match names {
        ResponseNames::Selected(sent) => Some(sent),
        ResponseNames::Diff(_) | ResponseNames::Names(_) => None,
    });
    let is_trusted = |resource: &&Resource| !nacked.suspects.has(resource.name());
    let in_flight = in_flight.flat_map(Selection::iter).filter(is_trusted);
    let delivered = nacked.last_acked.iter().chain(in_flight);
    let delivered = delivered.filter(|resource| subscription.names_name(resource.name()));
    let mut all: BTreeMap<&Name, &Resource> = BTreeMap::new();
    // Later layers win: published, ACKed, in flight, and this response. A resource that the client has changes only through `payload`.
    let layers = current.iter().filter(is_trusted).chain(delivered);
    for resource in layers.chain(payload.resources.iter()) {
        all.insert(resource.name(), resource);
    }
    let is_current = |resource: &&Resource| {
        let current = current.get(resource.name());
        current.is_some_and(|current| current.identity() == resource.identity())
    };
    // The encoding of a whole set is shared by all streams.
    let resources = if all.len() == current.len() && all.values().all(is_current) {
        current.clone()
    } else {
        Selection::of(all.into_values().cloned())
    };
    payload.names = ResponseNames::Selected(resources.clone());
    payload.resources = resources;
}
