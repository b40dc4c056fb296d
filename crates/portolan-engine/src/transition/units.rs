//! Groups changed referrers into units: a listener with everything that it uses before or after the change.
//!
//! [`Pieces`] has the rules. This module adds what the stream knows about its client.

use alloc::vec;
use alloc::vec::Vec;

use portolan_core::{
    Draining, Name, Resource, ResourceSet, ResponseSplit, Snapshot, TypeUrl, Version,
};
use portolan_references::has_socket;
use portolan_references::pieces::{Piece, Pieces};

use super::changes::TypeChange;
use super::context::Context;
use super::plan::Key;
use crate::{Event, StepAsideReason};

/// Changed referrers that decide about a request together, and must reach the client together.
#[derive(Debug)]
pub(super) struct Unit {
    /// The first listener, or else the resource with the lowest rank.
    pub(super) name: Key,
    /// The changed resources with their published versions. Removed ones have none.
    pub(super) members: Vec<(Key, Option<Version>)>,
    /// The members, and the unchanged resources above them.
    pub(super) resources: Vec<Key>,
    /// Why the unit must not wait.
    pub(super) obstacle: Option<Obstacle>,
    /// Why the unit may only wait briefly.
    pub(super) short_wait_cause: Option<Obstacle>,
    /// The resources of which the client still uses a previous version, because it NACKed the permitted one.
    pub(super) nacked: Vec<Key>,
    /// The unit contains all changes, because the references of a previous version are unknown.
    pub(super) is_guessed: bool,
    /// The unit opens an address on which the client refuses connections meanwhile.
    pub(super) adds_listener: bool,
}

/// Why a unit is sent before its clusters are active.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Obstacle {
    reason: StepAsideReason,
    /// The responsible resource.
    cause: Option<Name>,
}

impl Obstacle {
    pub(super) fn by(reason: StepAsideReason, cause: &Name) -> Self {
        let cause = Some(cause.clone());
        Self { reason, cause }
    }

    pub(super) fn event(self, (type_url, name): Key, awaits: Option<Name>) -> Event {
        Event::SteppedAside {
            type_url,
            name,
            awaits,
            reason: self.reason,
            cause: self.cause,
        }
    }
}

impl From<StepAsideReason> for Obstacle {
    fn from(reason: StepAsideReason) -> Self {
        let cause = None;
        Self { reason, cause }
    }
}

/// The server's knowledge of the client's previous resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Knowledge {
    Complete,
    /// A reconnecting client may request further types, whose changes could join any units. All changes are one unit until then.
    Arriving,
    /// The resources of a whole type are unknown.
    UnknownType,
}

/// The publication without these changes.
pub(super) fn previous<'a>(
    cx: &Context<'_>,
    changes: impl IntoIterator<Item = &'a TypeChange<'a>>,
) -> Snapshot {
    let changes = changes.into_iter();
    cx.target
        .with_sets(changes.map(|change| (change.url().clone(), change.from.clone())))
}

/// Replaces the unknown versions in `previous` by those in the sets that a SotW client ACKed last.
pub(super) fn with_acked(previous: &Snapshot, acked_sets: &[(TypeUrl, ResourceSet)]) -> Snapshot {
    let mut known = previous.clone();
    for (url, acked) in acked_sets {
        let Some(set) = previous.set(url) else {
            continue;
        };
        let mut edit = set.edit();
        for resource in set.pending().filter_map(|name| acked.get(name)) {
            edit.upsert(resource.clone());
        }
        known = known.with_sets([(url.clone(), edit.finish())]);
    }
    known
}

/// Divides the changes into units, so that two changes are in one unit if a request can pass both.
pub(super) fn divide(
    cx: &Context<'_>,
    pieces: &Pieces<'_>,
    changes: &[TypeChange<'_>],
    knowledge: Knowledge,
    spans_reconnect: bool,
) -> Vec<Unit> {
    let changed = || {
        changes
            .iter()
            .flat_map(|change| change.diff.names().map(move |name| (change, name)))
    };
    let collides =
        |url: &TypeUrl| cx.config.types().get(url).split() != ResponseSplit::RemovalsLast;
    let seeds = changed().map(|(change, name)| Piece::whole(change.url(), name.clone()));
    let mut sets = pieces.units(&Vec::from_iter(seeds), collides);
    // Route configurations and virtual hosts refer to no resource that another listener could use.
    let routes = cx.config.type_with(Draining::KeepsSubscription);
    let routes = routes.map_or(u16::MAX, |url| cx.config.types().get(url).rank());
    let has_unknown_references = changed()
        .any(|(change, name)| change.resource_type.rank() < routes && change.from.is_pending(name));
    // Routes can still lead to an internal listener, through clusters and endpoints whose old versions a reconnect has hidden.
    let has_unknown_callers = spans_reconnect
        && sets
            .iter()
            .flatten()
            .any(|piece| is_internal(cx, changes, piece));
    let is_guessed =
        knowledge == Knowledge::UnknownType || has_unknown_references || has_unknown_callers;
    if is_guessed || knowledge == Knowledge::Arriving {
        // Unknown references could connect any two changes.
        sets = vec![sets.concat()];
    }
    let unit = |set: Vec<Piece>| Unit::new(cx, changes, &set, is_guessed);
    sets.into_iter().filter_map(unit).collect()
}

/// Whether a resource is a listener without a socket.
fn is_internal(cx: &Context<'_>, changes: &[TypeChange<'_>], piece: &Piece) -> bool {
    if cx.listener_type() != Some(&piece.type_url) {
        return false;
    }
    let old = changes
        .iter()
        .filter(|change| *change.url() == piece.type_url);
    let sets = old
        .map(|change| &change.from)
        .chain(cx.target.set(&piece.type_url));
    let mut versions = sets.filter_map(|set| set.get(&piece.name));
    // The reader leaves out port 0, which collides with no other.
    versions.any(|listener| {
        cx.addresses(listener).is_some_and(|all| all.is_empty()) && !has_socket(&listener.body())
    })
}

/// Whether the pieces include a new listener with a socket, which does not take over the addresses of a removed one.
fn adds_listener(cx: &Context<'_>, changes: &[TypeChange<'_>], pieces: &[Piece]) -> bool {
    let Some(listeners) = changes
        .iter()
        .find(|change| Some(change.url()) == cx.listener_type())
    else {
        return false;
    };
    let mut added = Vec::new();
    let mut removed = Vec::new();
    for piece in pieces
        .iter()
        .filter(|piece| piece.type_url == *listeners.url())
    {
        match (
            listeners.from.held(&piece.name),
            listeners.to.get(&piece.name),
        ) {
            (None, Some(new)) if !is_internal(cx, changes, piece) => added.push(cx.addresses(new)),
            (Some(old), None) => removed.push(cx.addresses(old)),
            _ => {}
        }
    }
    added.iter().any(|addresses| !removed.contains(addresses))
}

impl Unit {
    fn new(
        cx: &Context<'_>,
        changes: &[TypeChange<'_>],
        pieces: &[Piece],
        is_guessed: bool,
    ) -> Option<Self> {
        let mut resources = Vec::from_iter(pieces.iter().map(Piece::key));
        resources.sort_unstable();
        let listeners = cx.listener_type();
        let naming_order =
            |(url, _): &&Key| (Some(url) != listeners, cx.config.types().get(url).rank());
        let member = |key @ (url, name): &Key| {
            let mut changes = changes.iter();
            let change = changes.find(|change| change.url() == url && change.changes(name))?;
            let version = change.to.entry(name).map(Resource::version);
            Some((key.clone(), version.cloned()))
        };
        let is_nacked = |(url, name): &&Key| {
            cx.requested(url)
                .is_some_and(|client| client.uses_previous(name))
        };
        Some(Self {
            name: resources.iter().min_by_key(naming_order)?.clone(),
            members: resources.iter().filter_map(member).collect(),
            obstacle: None,
            short_wait_cause: None,
            nacked: resources.iter().filter(is_nacked).cloned().collect(),
            is_guessed,
            adds_listener: adds_listener(cx, changes, pieces),
            resources,
        })
    }

    /// The changed resources, sorted.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.members.iter().map(|(key, _)| key)
    }

    pub(super) fn has_member(&self, key: &Key) -> bool {
        self.members
            .binary_search_by(|(member, _)| member.cmp(key))
            .is_ok()
    }

    /// The first changed resource that this stream delivers.
    pub(super) fn first_subscribed(&self, changes: &[TypeChange<'_>]) -> Option<&Key> {
        self.keys().find(|key| is_subscribed(changes, key))
    }
}

/// Whether the client is subscribed to the previous or the published version of a resource.
pub(super) fn is_subscribed(changes: &[TypeChange<'_>], (url, name): &Key) -> bool {
    let mut of_type = changes.iter().filter(|change| change.url() == url);
    of_type.any(|change| change.is_subscribed(name) || change.was_subscribed(name))
}
