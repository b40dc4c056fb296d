//! Decides which pieces of a group keep their published version because of a failure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE, SECRET, VIRTUAL_HOST};
use portolan_core::{References, Resource, Snapshot};
use portolan_references::pieces::{DECIDING, Piece, PieceChange, Pieces, decides};

use super::assembly::Assembly;
use super::contents::{Contents, entry};
use super::graph::InstanceId;
use super::members::Member;
use super::run::{Run, Types};
use super::standing::Held;
use super::{Key, Map, PartError, key_of};
use crate::Names;

/// The number of failures in a report.
const MAX_REPORTED: usize = 100;

#[derive(Default)]
pub(super) struct Holds {
    /// The pieces that keep their published version, or stay out if they have none, each with the cause.
    pub(super) pieces: BTreeMap<Piece, PartError>,
    /// The resources with a piece that is held, or whose next change would be. `None` if they are unknown.
    pub(super) involved: Option<BTreeSet<Key>>,
    /// The last good resources of failed or denied parts that the group never had.
    pub(super) spares: BTreeMap<Key, Resource>,
    /// The resources that `pieces` replace or remove.
    pub(super) reverted: BTreeMap<Key, Option<Resource>>,
    /// The parts whose results are not published completely.
    pub(super) parts: Map<InstanceId, Arc<Held>>,
    /// Those of `parts` whose resources are all published, except for single virtual hosts or filter chains.
    pub(super) divided: BTreeSet<InstanceId>,
    /// The held resources that no part is known to have added.
    pub(super) orphans: BTreeSet<Key>,
    pub(super) failures: BTreeSet<PartError>,
    /// The reason why the group publishes no first snapshot.
    fatal: Option<PartError>,
    keeps_unit: bool,
}

impl Assembly {
    /// The snapshot to publish after `previous`.
    ///
    /// # Errors
    /// The group has no good result to keep.
    pub(crate) fn snapshot(
        &mut self,
        previous: Option<&Snapshot>,
        references: &dyn References,
    ) -> Result<Snapshot, PartError> {
        let edited = std::mem::take(&mut self.edited_routes);
        if !self.has_unrelated_routes(&edited, previous, references) {
            self.reconsider();
        }
        let holds = self.holds.take();
        let holds = holds.unwrap_or_else(|| self.find_holds(previous, references));
        let has_published = self.published(self.root.id()).is_some();
        let fatal = self.function_error().filter(|_| !has_published);
        let result = match fatal.or(holds.fatal.as_ref()) {
            Some(error) => Err(error.clone()),
            None => Ok(holds.apply(&self.contents, previous)),
        };
        self.holds = Some(holds);
        let versions = previous.zip(result.as_ref().ok());
        self.changed = versions.filter(|_| self.log.has_names()).map(|(old, new)| {
            let change = Pieces::new(old, new, references);
            let all = [ROUTE, LISTENER].map(|url| change.changed(&url)).concat();
            let present = all
                .into_iter()
                .filter(|(_, how)| *how != PieceChange::Removed);
            present.map(|(piece, _)| piece).collect()
        });
        result
    }

    /// The first failures behind the last snapshot.
    pub(crate) fn failures(&self) -> Vec<PartError> {
        let all = self.holds.iter().flat_map(|holds| &holds.failures);
        all.take(MAX_REPORTED).cloned().collect()
    }

    /// The first failures that a function has handled.
    pub(crate) fn omissions(&self) -> Vec<PartError> {
        let failures = self.holds.as_ref().map(|holds| &holds.failures);
        let is_handled = |error: &&PartError| failures.is_some_and(|all| !all.contains(*error));
        let others = self.troubled().filter(|member| !member.reach.is_included);
        let errors = others.filter_map(|member| member.run.error());
        let handled = BTreeSet::from_iter(errors.filter(is_handled));
        handled.into_iter().take(MAX_REPORTED).cloned().collect()
    }

    /// Whether the last snapshot has a published listener or route that the group could not build again.
    pub(crate) fn keeps_unit(&self) -> bool {
        self.holds.as_ref().is_some_and(|holds| holds.keeps_unit)
    }

    /// The assignments and secrets that do not follow the model.
    pub(crate) fn frozen(&self, limit: usize) -> Names {
        let mut keys = Vec::new();
        if let Some(holds) = &self.holds {
            keys.extend(holds.pieces.keys().map(Piece::key));
            keys.extend(holds.reverted.keys().chain(holds.spares.keys()).cloned());
        }
        let repeated = self.troubled().filter_map(Member::contribution);
        keys.extend(repeated.flat_map(|run| run.resources.iter().map(key_of)));
        keys.retain(|(url, _)| Types::ENDPOINTS_AND_SECRETS.contains(url));
        let names: BTreeSet<_> = keys.iter().map(|(_, name)| name).collect();
        Names::of(names.len(), names.into_iter().take(limit))
    }

    /// The published run of a part that has changed since.
    pub(super) fn published(&self, part: InstanceId) -> Option<&Arc<Run>> {
        self.unpublished.get(&part)?.before.as_ref()
    }

    pub(super) fn troubled(&self) -> impl Iterator<Item = &Member> {
        self.troubled.iter().filter_map(|id| self.members.get(*id))
    }

    /// The included parts that have failed, sorted by their errors.
    pub(super) fn failed(&self) -> Vec<(&PartError, &Member)> {
        let included = self.troubled().filter(|member| member.reach.is_included);
        let mut failed = Vec::from_iter(included.filter_map(|it| Some((it.run.error()?, it))));
        failed.sort_by_key(|(error, member)| (*error, member.order));
        failed
    }

    fn find_holds(&mut self, previous: Option<&Snapshot>, references: &dyn References) -> Holds {
        let mut holds = Holds::default();
        let repeated = self.troubled().filter_map(Member::contribution);
        let repeated = repeated.filter_map(|run| run.stands_in_for.as_deref());
        holds.failures.extend(repeated.cloned());
        let unknown = self.hold_failed(previous, &mut holds);
        self.hold_orphans(previous, unknown, &mut holds);
        holds.failures.extend(self.kept.values().cloned());
        holds.pieces.extend(self.kept.clone());
        if holds.failures.is_empty() && self.denied.is_empty() && self.contents.conflicts.is_empty()
        {
            return holds;
        }
        self.hold_denied(previous, &mut holds);
        self.hold_private_keys(previous, &mut holds);
        let (empty, next) = (Snapshot::empty(), holds.apply(&self.contents, None));
        let old = previous.unwrap_or(&empty);
        let change = Pieces::new(old, &next, references);
        if previous.is_some() {
            self.hold_new_referrers(&change, [old, &next], &mut holds);
        }
        let waiting = self.find_waiting(&change, &next, previous.is_none(), &mut holds);
        let caused = waiting
            .iter()
            .map(|(piece, seed)| (piece.clone(), holds.pieces[seed].clone()));
        holds.pieces = caused.collect();
        holds.reverted = change.reverted(waiting.keys());
        self.hold_unknown_secrets(old, &mut holds);
        holds.keeps_unit = waiting.keys().any(|piece| {
            decides(&piece.type_url)
                && change.is_changed(piece)
                && change.contents(piece)[0].is_some()
        });
        if previous.is_none() {
            holds.fatal = self.needed_listener(&waiting, &next, &holds);
        }
        self.hold_parts(&mut holds, references);
        holds
    }

    /// The held pieces and those that must wait with them, each with its seed in `holds.pieces`.
    fn find_waiting(
        &self,
        change: &Pieces<'_>,
        next: &Snapshot,
        is_first: bool,
        holds: &mut Holds,
    ) -> BTreeMap<Piece, Piece> {
        let siblings = self.siblings(change, next, is_first);
        loop {
            let mut waiting = change.members(holds.pieces.keys().cloned());
            let mut involved = BTreeSet::from_iter(waiting.keys().map(Piece::key));
            waiting.retain(|piece, seed| piece == seed || change.is_changed(piece));
            // In a first snapshot, no listener has an address that another one could take.
            waiting.retain(|piece, seed| {
                let are_listeners = [piece, seed].iter().all(|it| it.type_url == LISTENER);
                !(is_first && are_listeners && piece.name != seed.name)
            });
            let missing = siblings.missing(&waiting);
            if missing.is_empty() {
                // A first snapshot has other rules than the next one, and a discovered host competes with those of its route configuration.
                let is_known = !is_first && involved.iter().all(|(url, _)| *url != VIRTUAL_HOST);
                involved.extend(self.resources_around(siblings.parts(&waiting).into_keys()));
                holds.involved = is_known.then_some(involved);
                return waiting;
            }
            for (piece, seed) in missing {
                let cause = holds.pieces[&seed].clone();
                holds.pieces.insert(piece, cause);
            }
        }
    }

    /// Returns the error of a failed part whose published resources are unknown.
    fn hold_failed(&self, previous: Option<&Snapshot>, holds: &mut Holds) -> Option<PartError> {
        let mut unknown = None;
        for (error, member) in self.failed() {
            let published = self.published(member.id());
            holds.failures.insert(error.clone());
            let held = Held::failed(error, published.or(member.run.spare.as_ref()));
            for resource in held.kept.iter().flat_map(|run| run.resources.iter()) {
                let (key, piece) = (key_of(resource), Piece::of(resource));
                let is_published = previous.is_some_and(|previous| entry(previous, &key).is_some());
                if entry(&self.contents.snapshot, &key).is_some() {
                    // Another part adds the resource too.
                } else if published.is_some() || is_published {
                    holds.pieces.insert(piece, error.clone());
                } else if !self.denied.contains_key(&piece) {
                    holds.spares.insert(key, resource.clone());
                }
            }
            holds.parts.insert(member.id(), held);
            unknown = unknown.or_else(|| published.is_none().then(|| error.clone()));
        }
        unknown
    }

    /// A snapshot from a store does not record which part has added a resource. While a part fails that has not succeeded since,
    /// each resource that no other part adds can be one of its own.
    fn hold_orphans(
        &self,
        previous: Option<&Snapshot>,
        unknown: Option<PartError>,
        holds: &mut Holds,
    ) {
        let (Some(previous), Some(error)) = (previous, unknown) else {
            return;
        };
        let is_orphan = |key: &Key| entry(&self.contents.snapshot, key).is_none();
        let mut orphans = self.orphans.clone().unwrap_or_else(|| {
            let all = previous.sets().flat_map(|(_, set)| set.iter());
            all.map(key_of).collect()
        });
        orphans.retain(is_orphan);
        for (url, name) in &orphans {
            let piece = Piece::whole(url, name.clone());
            holds.pieces.entry(piece).or_insert_with(|| error.clone());
        }
        holds.orphans = orphans;
    }

    /// Blames the parts that yield a denied piece, or add different resources with one name.
    fn hold_denied(&self, previous: Option<&Snapshot>, holds: &mut Holds) {
        let mut faults = BTreeMap::<_, Vec<_>>::new();
        for key in &self.contents.conflicts {
            let (kind, name) = (key.0.message_name(), &key.1);
            let text = format!("another part adds a different {kind} {name:?}");
            let fault = (Piece::whole(&key.0, name.clone()), text, &[][..]);
            faults.entry(key.clone()).or_default().push(fault);
        }
        // A kept piece is in the result of no part, and its own part has an error already.
        for (piece, denial) in self
            .denied
            .iter()
            .filter(|it| !self.kept.contains_key(it.0))
        {
            let fault = (piece.clone(), denial.text.clone(), &denial.causes[..]);
            faults.entry(piece.key()).or_default().push(fault);
        }
        for (key, adder) in self.adders(faults.keys()) {
            let owners = self.owners(adder, &key.0);
            for (piece, text, causes) in &faults[&key] {
                let named = piece.member.as_ref().and_then(|name| owners.get(name));
                if piece.member.is_none() {
                    holds.borrow_from_other_groups(&adder.run, previous);
                }
                for owner in named.map_or(&[adder][..], Vec::as_slice) {
                    let error = owner.run.part.error(text);
                    let held = Held::failed(&error, self.published(owner.id()));
                    holds.parts.entry(owner.id()).or_insert(held);
                    holds.failures.insert(error.clone());
                    let own = (!holds.spares.contains_key(&key)).then_some(piece);
                    for piece in own.into_iter().chain(*causes) {
                        let known = holds.pieces.entry(piece.clone());
                        known.or_insert_with(|| error.clone());
                    }
                }
            }
        }
    }

    /// A published piece can need a held secret that a store has omitted. The server sends nothing for a pending name, so proxies
    /// keep the secret that they have.
    fn hold_unknown_secrets(&self, previous: &Snapshot, holds: &mut Holds) {
        let causes = self.denied.values().flat_map(|denial| &denial.causes);
        for key in causes.map(Piece::key) {
            if key.0 == SECRET
                && entry(previous, &key).is_none_or(Resource::is_pending)
                && let Ok(pending) = Resource::pending(SECRET, key.1.clone())
            {
                holds.reverted.insert(key, Some(pending));
            }
        }
    }

    /// A working route must not move to a cluster that a failed part could have added.
    fn hold_new_referrers(&self, change: &Pieces<'_>, sides: [&Snapshot; 2], holds: &mut Holds) {
        let Some((any, _)) = self.failed().first().copied() else {
            return;
        };
        let is_missing = |target: &Piece| !sides.iter().any(|side| has(side, target));
        let mut referrers = BTreeMap::<_, Vec<_>>::new();
        for url in DECIDING.iter().chain([&CLUSTER]) {
            for (piece, how) in change.changed(url) {
                let matters =
                    how == PieceChange::Changed || (how == PieceChange::Added && decides(url));
                // The needs of a resource include those of its members, which wait by themselves.
                let is_broken = || {
                    let mut missing = change.new_needs(&piece);
                    missing.retain(is_missing);
                    let resource = entry(sides[1], &piece.key());
                    let resource =
                        resource.filter(|_| piece.member.is_none() && !missing.is_empty());
                    for member in resource.map(Piece::members).unwrap_or_default() {
                        let of_member = change.new_needs(&member);
                        missing.retain(|target| !of_member.contains(target));
                    }
                    !missing.is_empty()
                };
                if matters && is_broken() {
                    referrers.entry(piece.key()).or_default().push(piece);
                }
            }
        }
        for (key, adder) in self.adders(referrers.keys()) {
            let owners = self.owners(adder, &key.0);
            let of_adder = std::cell::LazyCell::new(|| self.failure_below(adder));
            for piece in &referrers[&key] {
                let owner = piece
                    .member
                    .as_ref()
                    .and_then(|name| owners.get(name)?.first());
                let cause = owner.map_or_else(|| *of_adder, |owner| self.failure_below(owner));
                let cause = cause.unwrap_or(any);
                (holds.pieces.entry(piece.clone())).or_insert_with(|| cause.clone());
            }
        }
    }

    /// The cause of a missing listener without which a group must not publish its first snapshot. A proxy may have a working version
    /// from before a restart, unless other groups already run without it. A fault in one tenant's piece is no such cause.
    fn needed_listener(
        &self,
        waiting: &BTreeMap<Piece, Piece>,
        next: &Snapshot,
        holds: &Holds,
    ) -> Option<PartError> {
        let has_listeners = next.set(&LISTENER).is_some_and(|set| !set.is_empty());
        let is_whole = |piece: &Piece| piece.member.is_none() && decides(&piece.type_url);
        let missing = waiting.iter().filter(|(piece, seed)| {
            is_whole(piece) && is_whole(seed) && (piece.type_url == LISTENER || !has_listeners)
        });
        let missing = Vec::from_iter(missing.map(|(piece, _)| piece.key()));
        let mut adders = self.adders(&missing).into_iter();
        let ((url, name), _) =
            adders.find(|(_, it)| !matches!(it.run.instead.get(), Some(None)))?;
        holds.pieces.get(&Piece::whole(&url, name)).cloned()
    }
}

impl Holds {
    /// Whether a change of this resource could end or extend a hold.
    pub(super) fn concern(&self, key: &Key) -> bool {
        self.spares.contains_key(key)
            || self.reverted.contains_key(key)
            || (self.pieces).contains_key(&Piece::whole(&key.0, key.1.clone()))
    }

    /// A group that never had a denied part takes the resources that other groups keep, if they decide about no request.
    fn borrow_from_other_groups(&mut self, denied: &Run, previous: Option<&Snapshot>) {
        let kept = denied.instead.get().and_then(Option::as_ref);
        let kept = kept.filter(|kept| !(kept.types | denied.types).decides());
        for resource in kept.iter().flat_map(|kept| kept.resources.iter()) {
            let key = key_of(resource);
            if previous.is_none_or(|previous| entry(previous, &key).is_none()) {
                self.spares.insert(key, resource.clone());
            }
        }
    }

    fn apply(&self, contents: &Contents, previous: Option<&Snapshot>) -> Snapshot {
        let built = &contents.snapshot;
        if self.reverted.is_empty() && self.spares.is_empty() {
            return built.clone();
        }
        // The result takes over the index of references from the snapshot that it starts with.
        let mut out = Snapshot::builder_from(previous.unwrap_or(built)).with_pool(&contents.pool);
        out.copy_settings(built);
        for (url, set) in built.sets() {
            let put = out.put_set(url, set.clone());
            put.expect("the set comes from a snapshot with this type");
        }
        (self.spares.values()).for_each(|spare| out.put_entry(spare.clone()));
        for ((url, name), entry) in &self.reverted {
            match entry {
                Some(entry) => out.put_entry(entry.clone()),
                None => _ = out.remove(url, name),
            }
        }
        out.build()
    }
}

/// Also true if another source serves the type.
pub(super) fn has(snapshot: &Snapshot, resource: &Piece) -> bool {
    let set = snapshot.set(&resource.type_url);
    set.is_none_or(|set| set.identified_by(&resource.name).next().is_some())
}
