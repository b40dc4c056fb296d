//! Finds the parts that yield a piece, and gives each part that waits a reason that it may read.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use portolan_core::{Name, References, TypeUrl};
use portolan_references::pieces::{Piece, Pieces};

use super::assembly::{Assembly, Unpublished};
use super::contents::entry;
use super::graph::InstanceId;
use super::holds::Holds;
use super::members::Member;
use super::run::Types;
use super::standing::Held;
use super::{Key, PartError, key_of};

/// The reason for a part of a named piece, if the cause may belong to another tenant.
const FOREIGN_CAUSE: &str = "it must wait for the correction of another part";

/// The held pieces of one resource.
struct HeldResource<'a> {
    url: &'a TypeUrl,
    /// The cause, if all of the resource is held.
    whole: Option<&'a PartError>,
    /// The held members, which are all of both versions if the whole resource is held.
    members: BTreeMap<Name, &'a PartError>,
    /// Whether a held member has changed since the last publication. Otherwise the newer values are all in other members.
    has_new_content: bool,
}

/// A part whose result may be in a held piece.
#[derive(Clone, Copy)]
struct Waiter<'a> {
    member: &'a Member,
    cause: &'a PartError,
    /// The part that names the piece.
    owner: Option<&'a Member>,
}

impl Assembly {
    /// The parts that add these resources, sorted by resource. Costs a comparison for each member.
    pub(super) fn adders<'k>(
        &self,
        keys: impl IntoIterator<Item = &'k Key>,
    ) -> Vec<(Key, &Member)> {
        let keys = HashSet::<_, foldhash::fast::RandomState>::from_iter(keys);
        let Some(types) = keys
            .iter()
            .map(|key| Types::of(&key.0))
            .reduce(|a, b| a | b)
        else {
            return Vec::new();
        };
        let mut adders = Vec::new();
        for member in self.members.iter() {
            let run = member
                .contribution()
                .filter(|run| run.types.intersects(types));
            let own = run
                .into_iter()
                .flat_map(|run| run.resources.iter().map(key_of));
            adders.extend(
                own.filter(|key| keys.contains(key))
                    .map(|key| (key, member)),
            );
        }
        adders.sort_by(|(a, of_a), (b, of_b)| (a, of_a.order).cmp(&(b, of_b.order)));
        adders
    }

    /// The parts that name the virtual hosts or filter chains in the result of `top`, by these names.
    pub(super) fn owners<'a>(
        &'a self,
        top: &'a Member,
        url: &TypeUrl,
    ) -> BTreeMap<Name, Vec<&'a Member>> {
        let mut owners = BTreeMap::<_, Vec<_>>::new();
        let values = |member: &Member| {
            let values = member.run.values().filter(|(_, seen)| seen.0.is_ok());
            // The last good run of a part has its own names.
            let goes_on = self.log.has_names() && member.run.stands_in_for.is_none();
            Vec::from_iter(values.filter(|_| goes_on).map(|(part, _)| part.id()))
        };
        for member in self.members.closure([top.id()], values) {
            for name in member.run.names_in(url) {
                owners.entry(name.clone()).or_default().push(member);
            }
        }
        owners
    }

    /// The first error among the included parts that a part uses, directly or not.
    pub(super) fn failure_below<'a>(&'a self, top: &Member) -> Option<&'a PartError> {
        let below = self.members.closure([top.id()], Member::used).into_iter();
        let included = below.filter(|member| member.reach.is_included);
        included.filter_map(|member| member.run.error()).min()
    }

    /// Marks the parts whose resources are held, and the changed parts whose values are in held pieces.
    pub(super) fn hold_parts(&mut self, holds: &mut Holds, references: &dyn References) {
        let last = self.last_held.as_ref();
        let since = last.map(|(built, _)| Pieces::new(built, &self.contents.snapshot, references));
        let mut resources = BTreeMap::new();
        for (piece, cause) in &holds.pieces {
            let held = resources.entry(piece.key()).or_insert(HeldResource {
                url: &piece.type_url,
                whole: None,
                members: BTreeMap::new(),
                has_new_content: false,
            });
            match &piece.member {
                Some(name) => _ = held.members.insert(name.clone(), cause),
                None => {
                    let key = piece.key();
                    let kept = holds.reverted.get(&key).and_then(Option::as_ref);
                    let versions = kept.into_iter().chain(entry(&self.contents.snapshot, &key));
                    let names = versions.flat_map(Piece::members).filter_map(|it| it.member);
                    held.members.extend(names.map(|name| (name, cause)));
                    (held.whole, held.has_new_content) = (Some(cause), true);
                }
            }
            let is_known = |it: &Piece| last.is_some_and(|(_, pieces)| pieces.contains(it));
            held.has_new_content |=
                !is_known(piece) || since.as_ref().is_some_and(|it| it.is_changed(piece));
        }
        let (mut waiters, mut whole) = (Vec::new(), BTreeSet::new());
        for (key, adder) in self.adders(resources.keys()) {
            let held = &resources[&key];
            let Some(cause) = held.whole.or_else(|| held.members.values().next().copied()) else {
                continue;
            };
            match held.whole {
                Some(_) => whole.insert(adder.id()),
                None => holds.divided.insert(adder.id()),
            };
            self.find_waiters(Waiter::new(adder, cause, None), Some(held), &mut waiters);
        }
        holds.divided.retain(|part| !whole.contains(part));
        for (cause, member) in self.failed() {
            self.find_waiters(Waiter::new(member, cause, None), None, &mut waiters);
        }
        for repeated in self.troubled().filter(|it| it.contribution().is_some()) {
            // Its first call is that of the failed part.
            let failed = repeated.run.values().next();
            let failed = failed.and_then(|(part, _)| self.members.get(part.id()));
            if let Some((member, cause)) = failed.zip(repeated.run.stands_in_for.as_deref()) {
                let owner = (!repeated.run.names.is_empty()).then_some(repeated);
                self.find_waiters(Waiter::new(member, cause, owner), None, &mut waiters);
            }
        }
        for waiter in waiters.iter().filter(|it| it.member.reach.is_included) {
            let kept = self.published(waiter.member.id()).cloned();
            let held = || Held::because(&self.reason(waiter), &kept);
            holds.parts.entry(waiter.member.id()).or_insert_with(held);
        }
        for member in holds
            .parts
            .keys()
            .filter_map(|part| self.members.get(*part))
        {
            let unchanged = || Unpublished::new(&member.run.part, member.contribution());
            self.unpublished
                .entry(member.id())
                .or_insert_with(unchanged);
        }
    }

    /// Adds a part, and those below it whose new values are in the held pieces. Without `held`, nothing of the part is published.
    fn find_waiters<'a>(
        &'a self,
        top: Waiter<'a>,
        held: Option<&HeldResource<'a>>,
        waiters: &mut Vec<Waiter<'a>>,
    ) {
        let divided = held.filter(|held| !held.members.is_empty());
        // The flag is set while the part can still be in several members.
        let mut ahead = vec![(top, divided.is_some())];
        let mut visited = BTreeSet::from([top.member.id()]);
        while let Some((waiter, is_above_members)) = ahead.pop() {
            waiters.push(waiter);
            let runs = self
                .published(waiter.member.id())
                .into_iter()
                .chain([&waiter.member.run]);
            let values = runs.flat_map(|run| run.values()).map(|(part, _)| part.id());
            for part in values.chain(self.changed_since_last_good(waiter.member)) {
                let Some((member, unpublished)) = self.with_new_value(part) else {
                    continue;
                };
                let (mut cause, mut is_above) = (Some(waiter.cause), false);
                if let Some(held) = divided.filter(|_| is_above_members) {
                    let owners = self.owners(member, held.url);
                    is_above = member.run.names_in(held.url).next().is_none();
                    cause = match owners.is_empty() {
                        true => cause.filter(|_| held.has_new_content || unpublished.was_held),
                        false => owners
                            .keys()
                            .find_map(|name| held.members.get(name).copied()),
                    };
                }
                if let Some(cause) = cause.filter(|_| visited.insert(member.id())) {
                    ahead.push((Waiter::new(member, cause, waiter.owner), is_above));
                }
            }
        }
    }

    /// The values that the last good run of a failed part has read, unless the group has them through that run. The failed run
    /// ends at its error, so it may not read them.
    fn changed_since_last_good(&self, failed: &Member) -> Vec<InstanceId> {
        let values = failed.run.last_good.iter().flat_map(|run| run.values());
        let changed = values.filter(|(part, seen)| {
            let new = self.with_new_value(part.id());
            new.is_some_and(|(now, it)| it.was_held || !now.run.outcome.equals(seen))
        });
        changed.map(|(part, _)| part.id()).collect()
    }

    fn with_new_value(&self, part: InstanceId) -> Option<(&Member, &Unpublished)> {
        let (unpublished, member) = (self.unpublished.get(&part)?, self.members.get(part)?);
        let before = unpublished.before.as_ref();
        let is_new = before.is_none_or(|before| !before.outcome.equals(&member.run.outcome));
        is_new.then_some((member, unpublished))
    }

    fn reason(&self, waiter: &Waiter<'_>) -> Arc<str> {
        let is_own = |owner: &Member| {
            let below = self.members.closure([owner.id()], Member::used);
            below.iter().any(|it| it.run.part.has_caused(waiter.cause))
        };
        match waiter.owner.is_none_or(is_own) {
            true => waiter.cause.to_string().into(),
            false => FOREIGN_CAUSE.into(),
        }
    }
}

impl<'a> Waiter<'a> {
    /// The nearest part with a name is the owner. One further up can name a piece of its own, and read those of all tenants.
    fn new(member: &'a Member, cause: &'a PartError, above: Option<&'a Member>) -> Self {
        let owner = (!member.run.names.is_empty()).then_some(member).or(above);
        Self {
            member,
            cause,
            owner,
        }
    }
}
