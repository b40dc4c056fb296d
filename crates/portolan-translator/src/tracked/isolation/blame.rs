//! Finds the parts that wait because of the held pieces, and gives each a reason that its tenant may read.
//!
//! For example, the part `routes` adds a route configuration from the values of the parts `host a` and `host b`, which name their
//! virtual hosts. One edit changes a rule of each host, and the group holds the virtual host `a`:
//!
//! 1. The search starts at `routes`, which adds the resource of the held piece. So `routes` waits.
//! 2. Both hosts have a new value. `host a` names the held piece and waits. `host b` names another piece and is published.
//! 3. The changed rule below `host a` waits too. An unchanged rule does not, because the published host has its value.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_analysis::pieces::{Piece, Pieces, ReadMode};
use portolan_core::{Name, Resource, Snapshot, TypeUrl};

use super::holds::Holds;
use crate::tracked::assembly::contents::entry;
use crate::tracked::assembly::group_parts::GroupParts;
use crate::tracked::assembly::inclusions::Inclusion;
use crate::tracked::assembly::unpublished::Unpublished;
use crate::tracked::graph::InstanceId;
use crate::tracked::status::part_state::Held;
use crate::tracked::{Key, PartError};

/// The reason for a part of a named piece, if the cause may belong to another tenant.
const FOREIGN_CAUSE: &str = "it must wait for the correction of another part";

/// Adds to `holds.parts` the parts whose resources are held, and the changed parts whose values are in held pieces.
pub(crate) fn mark_held_parts(
    parts: &GroupParts,
    last_held: Option<&LastHeld>,
    references: ReadMode<'_>,
    holds: &mut Holds,
) {
    let built = parts.built();
    let resources = held_resources(&holds.pieces, &holds.reverted, built, last_held, references);
    let mut search = WaiterSearch {
        parts,
        waiters: Vec::new(),
    };
    holds.partly_published = search.add_adders(&resources);
    search.add_failed_parts();
    for waiter in search.waiters {
        let id = waiter.inclusion.id();
        // A part keeps its own error, or else the first reason that the search has found.
        if !waiter.inclusion.reach.is_included || holds.parts.contains_key(&id) {
            continue;
        }
        let held = Held::waiting(waiter.reason(parts), parts.unpublished.published_run(id));
        holds.parts.insert(id, held);
    }
}

/// The pieces that the last publication held.
pub(crate) struct LastHeld {
    /// The result of the parts at that time, which has the versions that were held back.
    built: Snapshot,
    pieces: BTreeSet<Piece>,
}

impl LastHeld {
    pub(crate) fn new(built: &Snapshot, holds: &Holds) -> Self {
        Self {
            built: built.clone(),
            pieces: holds.pieces.keys().cloned().collect(),
        }
    }

    /// Whether the piece was held, by itself or with its resource.
    pub(crate) fn contains(&self, piece: &Piece) -> bool {
        self.pieces.contains(piece) || self.pieces.contains(&piece.resource())
    }

    /// The change of the parts' result since then.
    pub(crate) fn change_to<'a>(&'a self, built: &'a Snapshot, mode: ReadMode<'a>) -> Pieces<'a> {
        Pieces::in_mode(&self.built, built, mode)
    }
}

/// The held pieces of one resource.
struct HeldResource<'a> {
    url: &'a TypeUrl,
    /// The cause, if all of the resource is held.
    whole: Option<&'a PartError>,
    /// The held virtual hosts or filter chains. If the whole resource is held, these are all of both versions.
    inner: BTreeMap<Name, &'a PartError>,
    /// Whether a held piece has changed since the last publication. Otherwise the newer values are all in other pieces.
    has_new_content: bool,
}

/// Groups the held pieces by their resources.
fn held_resources<'a>(
    pieces: &'a BTreeMap<Piece, PartError>,
    reverted: &BTreeMap<Key, Option<Resource>>,
    built: &Snapshot,
    last_held: Option<&LastHeld>,
    references: ReadMode<'_>,
) -> BTreeMap<Key, HeldResource<'a>> {
    let since_last = last_held.map(|last| (last, last.change_to(built, references)));
    let mut resources = BTreeMap::new();
    for (piece, cause) in pieces {
        let held = resources.entry(piece.key()).or_insert(HeldResource {
            url: &piece.type_url,
            whole: None,
            inner: BTreeMap::new(),
            has_new_content: false,
        });
        if let Some(name) = &piece.member {
            held.inner.insert(name.clone(), cause);
            held.has_new_content |= match &since_last {
                Some((last, change)) => !last.pieces.contains(piece) || change.is_changed(piece),
                None => true,
            };
            continue;
        }
        held.whole = Some(cause);
        held.has_new_content = true;
        // Only the hosts with a piece in this resource wait with it. A host without TLS does not wait with the HTTPS listener.
        let key = piece.key();
        let published = reverted.get(&key).and_then(Option::as_ref);
        for version in [published, entry(built, &key)].into_iter().flatten() {
            for inner in Piece::members(version) {
                if let Some(name) = inner.member {
                    held.inner.insert(name, cause);
                }
            }
        }
    }
    resources
}

/// Walks from the parts with held resources down to the parts whose values they have read.
struct WaiterSearch<'a> {
    parts: &'a GroupParts,
    /// A part can occur several times.
    waiters: Vec<WaitingPart<'a>>,
}

impl<'a> WaiterSearch<'a> {
    /// Starts at the parts that add the held resources. Returns those of them that have no resource which is held as a whole.
    fn add_adders(&mut self, resources: &BTreeMap<Key, HeldResource<'a>>) -> BTreeSet<InstanceId> {
        let mut partly_held = BTreeSet::new();
        let mut wholly_held = BTreeSet::new();
        for (key, adder) in self.parts.adders(resources.keys()) {
            let held = &resources[&key];
            let cause = if let Some(cause) = held.whole {
                wholly_held.insert(adder.id());
                cause
            } else if let Some(cause) = held.inner.values().next() {
                partly_held.insert(adder.id());
                cause
            } else {
                continue;
            };
            // A resource without virtual hosts or filter chains, such as a cluster, holds all values below its part.
            let divided = (!held.inner.is_empty()).then_some(held);
            self.add_with_values(WaitingPart::new(adder, cause, None), divided);
        }
        partly_held.retain(|part| !wholly_held.contains(part));
        partly_held
    }

    /// Starts at the failed parts. The group publishes none of the new values that they have read.
    fn add_failed_parts(&mut self) {
        let inclusions = &self.parts.inclusions;
        for (cause, failed) in inclusions.failed() {
            self.add_with_values(WaitingPart::new(failed, cause, None), None);
        }
        // A failed part behind `include_last_good` is not included, so the loop above has missed it.
        for (fallback, cause) in inclusions.fallbacks() {
            // The first call of a fallback is that of the failed part.
            if let Some((part, _)) = fallback.run.values().next()
                && let Some(failed) = inclusions.get(part.id())
            {
                // The part may have failed before it named its pieces. The fallback has the names of the last good run.
                let owner = owner_if_named(fallback);
                self.add_with_values(WaitingPart::new(failed, cause, owner), None);
            }
        }
    }

    /// Adds a part, and the parts below it whose new values are held.
    ///
    /// With `divided`, only the values in the held virtual hosts or filter chains of that resource count. Otherwise all do.
    fn add_with_values(&mut self, top: WaitingPart<'a>, divided: Option<&HeldResource<'a>>) {
        let mut ahead = vec![(top, divided)];
        let mut visited = BTreeSet::from([top.inclusion.id()]);
        while let Some((waiter, divided)) = ahead.pop() {
            self.waiters.push(waiter);
            for part in self.values_of(waiter.inclusion) {
                let Some((inclusion, unpublished)) = self.with_new_value(part) else {
                    continue;
                };
                let mut cause = waiter.cause;
                let mut divided_below = None;
                if let Some(held) = divided {
                    match self.cause_in_resource(held, inclusion, unpublished, waiter.cause) {
                        Some(own_cause) => cause = own_cause,
                        None => continue,
                    }
                    // All values below a part that names a piece belong to that piece. A part without a name can combine several.
                    if inclusion.run.names_in(held.url).next().is_none() {
                        divided_below = Some(held);
                    }
                }
                if visited.insert(inclusion.id()) {
                    ahead.push((
                        WaitingPart::new(inclusion, cause, waiter.owner),
                        divided_below,
                    ));
                }
            }
        }
    }

    /// The cause for which the new value of an inclusion waits in a resource. `None` if the value is only in published pieces.
    fn cause_in_resource(
        &self,
        held: &HeldResource<'a>,
        inclusion: &Inclusion,
        unpublished: &Unpublished,
        cause_above: &'a PartError,
    ) -> Option<&'a PartError> {
        let owners = self.parts.owners(inclusion, held.url);
        if !owners.is_empty() {
            return owners.keys().find_map(|name| held.inner.get(name).copied());
        }
        // Without a name, the value can be in any piece. But a value that is newer than each held piece is in none of them, so a route
        // that changes after the failure of its neighbour is published. The neighbour itself was held before, and still waits.
        if held.has_new_content || unpublished.was_held() {
            Some(cause_above)
        } else {
            None
        }
    }

    /// The parts whose values an inclusion has read: in its published run, in its present run, and in its last good run.
    fn values_of(&self, inclusion: &'a Inclusion) -> impl Iterator<Item = InstanceId> + use<'a> {
        let published_run = self.parts.unpublished.published_run(inclusion.id());
        let runs = published_run.into_iter().chain([&inclusion.run]);
        let values = runs.flat_map(|run| run.values()).map(|(part, _)| part.id());
        values.chain(self.unpublished_values_of_last_good(inclusion))
    }

    /// The parts that the last good run of a failed part has read, and whose present values the group lacks.
    ///
    /// The failed run ends at its error. If the first rule of a host fails, only the last good run leads to a change of the second rule.
    fn unpublished_values_of_last_good(&self, failed: &Inclusion) -> Vec<InstanceId> {
        let mut parts = Vec::new();
        let Some(last_good) = &failed.run.last_good else {
            return parts;
        };
        for (part, seen) in last_good.values() {
            let Some((inclusion, unpublished)) = self.with_new_value(part.id()) else {
                continue;
            };
            // The group has an equal value through the last good run, unless a hold has kept it out, for example after a denial.
            if unpublished.was_held() || !inclusion.run.outcome.equals(seen) {
                parts.push(part.id());
            }
        }
        parts
    }

    /// `None` unless the part is an inclusion whose value differs from the published one.
    fn with_new_value(&self, part: InstanceId) -> Option<(&'a Inclusion, &'a Unpublished)> {
        let unpublished = self.parts.unpublished.get(part)?;
        let inclusion = self.parts.inclusions.get(part)?;
        if let Some(published) = unpublished.published_run()
            && published.outcome.equals(&inclusion.run.outcome)
        {
            return None;
        }
        Some((inclusion, unpublished))
    }
}

/// A part whose result may be in a held piece.
#[derive(Clone, Copy)]
struct WaitingPart<'a> {
    inclusion: &'a Inclusion,
    cause: &'a PartError,
    /// The part that names the piece.
    owner: Option<&'a Inclusion>,
}

impl<'a> WaitingPart<'a> {
    /// The nearest part with a name is the owner. A part further up can name a piece of its own, and read those of all tenants.
    fn new(
        inclusion: &'a Inclusion,
        cause: &'a PartError,
        owner_above: Option<&'a Inclusion>,
    ) -> Self {
        Self {
            inclusion,
            cause,
            owner: owner_if_named(inclusion).or(owner_above),
        }
    }

    /// The text for the status of the part. A tenant reads the status of a named piece, so it has only errors of that tenant's parts.
    fn reason(&self, parts: &GroupParts) -> Arc<str> {
        if let Some(owner) = self.owner {
            let used = parts.inclusions.reachable([owner.id()], Inclusion::used);
            let is_own_error = used.iter().any(|own| own.run.part.has_caused(self.cause));
            if !is_own_error {
                return FOREIGN_CAUSE.into();
            }
        }
        self.cause.to_string().into()
    }
}

fn owner_if_named(inclusion: &Inclusion) -> Option<&Inclusion> {
    (!inclusion.run.names.is_empty()).then_some(inclusion)
}
