//! Determines which resources a reconnecting client has. Its transition to the current publication starts from them.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Name, Resource, ResourceSet, ResourceType, Snapshot, TypeUrl, View};

use super::holdings::{Holdings, is_implausible, unspoken};
use super::{Step, gate_type, is_gate, is_parent, leads};
use crate::client::{Client, TypeState};
use crate::transition::{Brought, RoutesFirst};
use crate::{Scope, Variant};

/// The time that a reconnecting client has to request all its resources. The server does not remove any of its clusters
/// earlier.
pub(super) const ARRIVAL: Duration = Duration::from_secs(1);

/// Handles the first request for a type. `brought` describes the resources that the client has from an earlier stream.
pub(crate) fn arrive(client: &mut Client, at: usize, brought: Brought) {
    let takes_part = matches!(client.stream.scope, Scope::Aggregated);
    if !takes_part || client.stream.config.transitions().safe().is_none() {
        return;
    }
    let plan = &mut client.transition;
    plan.arrived = true;
    plan.rest = None;
    let state = &mut client.types[at];
    if is_gate(state) && brought != Brought::Nothing && !state.subscription.is_wildcard() {
        plan.routes_first = RoutesFirst::Reconnected;
    }
    state.transition.brought = brought;
}

/// Whether the client has clusters from an earlier stream, but has not requested clusters yet. Envoy requests endpoints and
/// listeners first while one of its clusters is warming.
pub(super) fn expects_clusters(client: &Client, gate: &ResourceType) -> bool {
    let is_first = |state: &TypeState| {
        let is_endpoints = gate.resent_child() == Some(state.url());
        let is_parent = leads(&state.resource_type, gate) && state.subscription.is_wildcard();
        let brought = &state.transition.brought;
        !matches!(brought, Brought::Nothing | Brought::Settled) && (is_endpoints || is_parent)
    };
    client.state(gate.url()).is_none() && client.types.iter().any(is_first)
}

/// Whether the client's resources of this type are unknown, and the client has not requested clusters yet.
pub(super) fn is_unknown(state: &TypeState) -> bool {
    state.transition.brought == Brought::Unknown && state.delivered.base().is_none()
}

/// Whether the whole type waits until the client requests clusters. A response without the delayed resources would remove
/// their previous versions.
pub(crate) fn awaits_clusters(client: &Client, at: usize) -> bool {
    let state = &client.types[at];
    is_unknown(state) && !state.transition.held.is_empty()
}

impl Step<'_> {
    /// Keeps removed load assignments until the client requests clusters. A warming cluster would become active without
    /// endpoints otherwise.
    pub(super) fn keep_endpoints(&mut self, client: &Client) {
        let url = self.gate_type.resent_child();
        let state = url.and_then(|url| client.state(url));
        let endpoints = state.and_then(|state| Some((state, self.target.set(state.url())?)));
        let is_told = client.stream.variant == Variant::Delta;
        if let Some((state, to)) =
            endpoints.filter(|(state, to)| is_told && !is_implausible(state, to, &[]))
        {
            self.show(state.url().clone(), unspoken(state, to));
        }
    }
}

/// Determines, as far as possible, which resources the client has of the types that it has newly requested.
pub(super) fn recall(client: &mut Client, target: &Snapshot, view: &dyn View, now: Duration) {
    if !core::mem::take(&mut client.transition.arrived) {
        return;
    }
    let Some(gate) = client.types.iter().position(is_gate) else {
        recall_parents(client, target, view, now);
        return;
    };
    let config = Arc::clone(&client.stream.config);
    let Some(gate_type) = gate_type(&config) else {
        return;
    };
    for at in 0..client.types.len() {
        let state = &mut client.types[at];
        let brought = core::mem::take(&mut state.transition.brought);
        // The client has already received resources of this type on this stream.
        if brought == Brought::Settled || state.delivered.base().is_some() {
            continue;
        }
        // Other types only matter if the client also has clusters.
        let comes_back = brought != Brought::Nothing && state.subscription.is_wildcard();
        let matters = client.transition.resumed || (at == gate && comes_back);
        if !matters {
            continue;
        }
        let had = holdings(client, gate_type, at, &brought, target, view);
        client.transition.resumed |= had.is_some();
        if client.transition.resumed {
            take_up(client, (gate, at), had, target, now);
        }
    }
}

/// Determines the client's resources of the types that may refer to clusters, before the client requests clusters. Requests
/// for further types provide further information, so the result is not final.
fn recall_parents(client: &mut Client, target: &Snapshot, view: &dyn View, now: Duration) {
    let config = Arc::clone(&client.stream.config);
    let Some(gate) = gate_type(&config).filter(|gate| expects_clusters(client, gate)) else {
        return;
    };
    for at in 0..client.types.len() {
        let state = &client.types[at];
        let brought = state.transition.brought.clone();
        if !leads(&state.resource_type, gate) || state.delivered.base().is_some() {
            continue;
        }
        match holdings(client, gate, at, &brought, target, view) {
            Some(had) => show_as_before(client, at, had, target),
            None => {
                client.types[at].transition.brought = Brought::Unknown;
                client.transition.unread_drain = Some(now);
            }
        }
    }
}

fn take_up(
    client: &mut Client,
    (gate, at): (usize, usize),
    had: Option<ResourceSet>,
    target: &Snapshot,
    now: Duration,
) {
    if at == gate || is_parent(client, gate, at) {
        client.transition.removals.restart(now);
        client.transition.arriving = Some(now.saturating_add(ARRIVAL));
    }
    if at == gate {
        client.transition.came_with.clone_from(&had);
        // Until now, the delayed resources only waited for this request.
        let types = client.types.iter_mut();
        let held = types.flat_map(|state| state.transition.held.values_mut());
        let unasked = client.transition.unasked.values_mut();
        let all = held.chain(unasked.flat_map(|held| held.values_mut()));
        all.for_each(|hold| hold.since = now);
    }
    match had {
        Some(had) => show_as_before(client, at, had, target),
        // The client's previous resources are unknown. They may refer to any cluster until their connections have drained.
        None if is_parent(client, gate, at) => client.transition.unread_drain = Some(now),
        None => {}
    }
}

fn show_as_before(client: &mut Client, at: usize, had: ResourceSet, target: &Snapshot) {
    let shown = client.transition.shown.take();
    let shown = shown.unwrap_or_else(|| answered(client, target));
    let url = client.types[at].url().clone();
    client.transition.shown = Some(shown.with_sets([(url, had)]));
}

/// Returns `target` with the delivered sets of those types that the server has already sent on this stream.
fn answered(client: &Client, target: &Snapshot) -> Snapshot {
    let sent = client.types.iter().filter_map(|state| {
        let sent = state.delivered.base()?.clone();
        Some((state.url().clone(), sent))
    });
    target.with_sets(sent)
}

/// The client's resources of a type, or `None` if they are unknown.
fn holdings(
    client: &Client,
    gate: &ResourceType,
    at: usize,
    brought: &Brought,
    target: &Snapshot,
    view: &dyn View,
) -> Option<ResourceSet> {
    let state = &client.types[at];
    let to = target.set(state.url())?;
    let by_name = leads(&state.resource_type, gate) && !state.subscription.is_wildcard();
    let new = match by_name {
        true => lead_to_new(client, gate, state.url(), target),
        false => Vec::new(),
    };
    let history = view.history(state.url());
    if is_implausible(state, to, &history) {
        return None;
    }
    let holdings = Holdings {
        state,
        to,
        history: &history,
        new: &new,
        permitted: by_name
            .then(|| permitted(client, gate, to, &history))
            .flatten(),
    };
    match brought {
        Brought::Settled => None,
        Brought::Unknown if by_name => Some(holdings.unread()),
        Brought::Unknown => None,
        Brought::Nothing | Brought::Versions => Some(holdings.claimed()),
        Brought::Version(version) => match holdings.of_version(version) {
            Some(accepted) if by_name => Some(holdings.named_in(&accepted)),
            None if by_name => Some(holdings.unread()),
            accepted => accepted,
        },
    }
}

/// The route configurations that the server permitted at the end of the previous stream, if the client did not ACK its clusters.
fn permitted(
    client: &Client,
    gate: &ResourceType,
    to: &ResourceSet,
    history: &[ResourceSet],
) -> Option<ResourceSet> {
    let mut unacked = client.unacked.iter();
    let clusters = unacked.find(|unacked| unacked.type_url() == gate.url())?;
    let version = clusters.routes.as_ref()?;
    let mut sets = [to].into_iter().chain(history);
    sets.find_map(|set| set.of_version(version.as_str()))
}

/// The resources of a type that refer to clusters which the client did not have when it reconnected, or cannot use yet.
/// Unless the client has these resources, they are new to it, regardless of when it subscribes to them.
pub(super) fn lead_to_new(
    client: &Client,
    gate: &ResourceType,
    type_url: &TypeUrl,
    target: &Snapshot,
) -> Vec<Name> {
    let (references, url) = (client.stream.config.references(), gate.url());
    let none = ResourceSet::empty();
    let came_with = match client.state(url) {
        Some(_) => client.transition.came_with.as_ref(),
        None => Some(&none),
    };
    let clusters = came_with.zip(target.set(url));
    let diff = clusters.map(|(from, to)| to.diff_from(from));
    let new = diff.iter().flat_map(|diff| diff.upserts());
    let waiting = without_endpoints(client, gate, target);
    let mut names = Vec::new();
    for cluster in new.map(Resource::name).chain(&waiting) {
        let referrers = target.referrers(references, url, cluster);
        let of_type = referrers.filter(|referrer| referrer.type_url() == type_url);
        names.extend(of_type.map(|referrer| referrer.name().clone()));
    }
    names
}

/// The clusters whose endpoints are missing in `target` although the client is subscribed to them. The client cannot use
/// these clusters yet, even if it has them from an earlier stream.
fn without_endpoints(client: &Client, gate: &ResourceType, target: &Snapshot) -> Vec<Name> {
    let references = client.stream.config.references();
    let endpoints = gate.resent_child().and_then(|url| client.state(url));
    let Some((state, set)) = endpoints.and_then(|s| Some((s, target.set(s.url())?))) else {
        return Vec::new();
    };
    let names = state.subscription.names().iter();
    let missing = names.filter(|name| set.held(name).is_none());
    let clusters = missing.flat_map(|name| target.referrers(references, state.url(), name));
    let clusters = clusters.filter(|referrer| referrer.type_url() == gate.url());
    clusters.map(|cluster| cluster.name().clone()).collect()
}
