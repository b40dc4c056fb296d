//! Groups changed referrers into units: a listener with everything that it uses before or after the change.
//!
//! Suppose the listeners `http` and `https` both use the route configuration `main`, and `admin` uses `internal`. A publication changes
//! `https`, `main` and `internal`:
//!
//! | name of the unit | members | resources |
//! |---|---|---|
//! | `http` | `https`, `main` | `http`, `https`, `main` |
//! | `admin` | `internal` | `admin`, `internal` |
//!
//! [`Pieces`] has the rules. This module adds what the stream knows about its client.

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;

use portolan_core::{Name, Resource, ResponseSplit, TypeUrl, Version};
use portolan_references::has_socket;
use portolan_references::pieces::{Piece, Pieces};

use super::changes::{TypeChange, is_subscribed};
use super::context::Context;
use super::plan::Key;
use crate::{Event, StepAsideReason};

/// Changed referrers that decide about a request together, and must reach the client together.
#[derive(Debug)]
pub(super) struct Unit {
    /// The first listener, or else the resource with the lowest rank.
    pub(super) name: Key,
    /// The changed resources with their published versions, sorted. Removed ones have no version.
    pub(super) members: Vec<(Key, Option<Version>)>,
    /// The members, and the unchanged resources above them, sorted.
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
    /// The unit only shifts requests to clusters without endpoints.
    pub(super) is_shift_to_empty: bool,
    /// The clusters that only added routes use, if the unit also moves an existing one.
    pub(super) new_services: BTreeSet<Name>,
}

impl Unit {
    /// Returns `None` without pieces.
    fn new(
        cx: &Context<'_>,
        changes: &[TypeChange<'_>],
        pieces: &[Piece],
        is_guessed: bool,
    ) -> Option<Self> {
        let mut resources = Vec::from_iter(pieces.iter().map(Piece::key));
        resources.sort_unstable();

        let mut members = Vec::new();
        let mut nacked = Vec::new();
        for key @ (url, name) in &resources {
            let change = changes
                .iter()
                .find(|change| change.url() == url && change.changes(name));
            if let Some(change) = change {
                let version = change.to.entry(name).map(Resource::version);
                members.push((key.clone(), version.cloned()));
            }
            if let Some(client) = cx.requested(url)
                && client.uses_previous(name)
            {
                nacked.push(key.clone());
            }
        }

        let listener_type = cx.listener_type();
        let name = resources.iter().min_by_key(|(url, _)| {
            // Listeners come first, although extension configurations have a lower rank.
            let is_other_type = Some(url) != listener_type;
            (is_other_type, cx.config.types().get(url).rank())
        })?;
        Some(Self {
            name: name.clone(),
            members,
            obstacle: None,
            short_wait_cause: None,
            nacked,
            is_guessed,
            adds_listener: adds_listener(cx, changes, pieces),
            is_shift_to_empty: false,
            new_services: BTreeSet::new(),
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

/// Divides the changes into units, so that two changes are in one unit if a request can pass both.
pub(super) fn divide(
    cx: &Context<'_>,
    pieces: &Pieces<'_>,
    changes: &[TypeChange<'_>],
    knowledge: Knowledge,
    spans_reconnect: bool,
) -> Vec<Unit> {
    let mut changed = Vec::new();
    for change in changes {
        changed.extend(
            change
                .diff
                .names()
                .map(|name| Piece::whole(change.url(), name.clone())),
        );
    }
    let mut connected = pieces.units(&changed, |url| can_collide(cx, url));

    // Routes can lead to an internal listener, through clusters and endpoints whose old versions a reconnect has hidden.
    let has_unknown_callers = spans_reconnect
        && connected
            .iter()
            .flatten()
            .any(|piece| is_internal_listener(cx, changes, piece));
    let is_guessed = knowledge == Knowledge::UnknownType
        || has_unknown_callers
        || changes_unknown_version_above_routes(cx, changes);
    if is_guessed || knowledge == Knowledge::Arriving {
        // Unknown references could connect any two changes.
        connected = vec![connected.concat()];
    }

    let mut units = Vec::with_capacity(connected.len());
    for pieces in &connected {
        units.extend(Unit::new(cx, changes, pieces, is_guessed));
    }
    units
}

/// Whether a new resource of this type can need something that an old one occupies, such as the port of a listener.
fn can_collide(cx: &Context<'_>, url: &TypeUrl) -> bool {
    cx.config.types().get(url).split() != ResponseSplit::RemovalsLast
}

/// Whether a resource changes whose old version is unknown, and may refer to resources that other listeners use too.
fn changes_unknown_version_above_routes(cx: &Context<'_>, changes: &[TypeChange<'_>]) -> bool {
    let route_rank = match cx.route_type() {
        Some(url) => cx.config.types().get(url).rank(),
        None => u16::MAX,
    };
    for change in changes {
        // Route configurations and virtual hosts usually refer to no referrer that another listener could use. This check ignores
        // the exception: an extension configuration of a per-route composite filter.
        let is_above_routes = change.resource_type.rank() < route_rank;
        if is_above_routes && change.diff.names().any(|name| change.from.is_pending(name)) {
            return true;
        }
    }
    false
}

/// Whether a resource is a listener without a socket, before or after the change.
fn is_internal_listener(cx: &Context<'_>, changes: &[TypeChange<'_>], piece: &Piece) -> bool {
    if cx.listener_type() != Some(&piece.type_url) {
        return false;
    }
    for change in changes {
        if *change.url() == piece.type_url
            && let Some(old) = change.from.get(&piece.name)
            && lacks_socket(cx, old)
        {
            return true;
        }
    }
    let published = cx
        .target
        .set(&piece.type_url)
        .and_then(|set| set.get(&piece.name));
    published.is_some_and(|listener| lacks_socket(cx, listener))
}

fn lacks_socket(cx: &Context<'_>, listener: &Resource) -> bool {
    let Some(addresses) = cx.addresses(listener) else {
        return false;
    };
    // The addresses leave out port 0, which collides with no other.
    addresses.is_empty() && !has_socket(&listener.body())
}

/// Whether the pieces include a new listener with a socket, which does not take over the addresses of a removed one.
fn adds_listener(cx: &Context<'_>, changes: &[TypeChange<'_>], pieces: &[Piece]) -> bool {
    let listener_type = cx.listener_type();
    let Some(listeners) = changes
        .iter()
        .find(|change| Some(change.url()) == listener_type)
    else {
        return false;
    };
    let mut added = Vec::new();
    let mut removed = BTreeSet::new();
    for piece in pieces {
        if piece.type_url != *listeners.url() {
            continue;
        }
        let old = listeners.from.held(&piece.name);
        let new = listeners.to.get(&piece.name);
        match (old, new) {
            (None, Some(new)) if !is_internal_listener(cx, changes, piece) => {
                added.push(cx.addresses(new))
            }
            (Some(old), None) => _ = removed.insert(cx.addresses(old)),
            _ => {}
        }
    }
    // A renamed listener is added and removed with the same addresses, and its old version serves them meanwhile.
    added.iter().any(|addresses| !removed.contains(addresses))
}
