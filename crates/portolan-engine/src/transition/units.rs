//! Groups changed referrers into units: a listener with everything that it uses before or after the change.
//!
//! The search goes upwards from the changed resources, so its cost does not depend on the unchanged ones. A reference of
//! the previous configuration is either in the index of the publication, or it was dropped by a change.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use portolan_core::{
    Draining, Name, NewReference, Reference, Resource, ResourceSet, ResponseSplit, Version,
};

use super::changes::Change;
use super::context::{Context, is_needed};
use super::delayed_removals::cannot_stay;
use super::plan::Key;

/// Changed referrers that decide about a request together, and must reach the client together.
#[derive(Debug)]
pub(super) struct Unit {
    /// The first listener, or else the resource with the lowest rank.
    pub(super) name: Key,
    /// The changed resources with their published versions. Removed ones have none.
    pub(super) members: Vec<(Key, Option<Version>)>,
    /// The client's previous version no longer does what was published. Keeping it would invent behaviour.
    pub(super) is_broken: bool,
    /// The resources of which the client still uses a previous version, because it NACKed the permitted one.
    pub(super) nacked: Vec<Key>,
    /// The unit contains all changes, because the references of a previous version are unknown.
    pub(super) is_guessed: bool,
}

/// The clusters and load assignments that get another meaning for the client, whichever units wait.
#[derive(Debug, Default)]
pub(super) struct Replaced {
    keys: Vec<Key>,
    /// Whether one of them had a backend before. Only these count for a previous version with unknown references.
    is_reuse: bool,
}

/// The clusters that are added, changed or removed at once for a client that `had` these, and the load assignments that keep
/// none of their endpoints.
pub(super) fn replaced(
    cx: &Context<'_>,
    clusters: &Change<'_>,
    had: &ResourceSet,
    endpoints: Option<Change<'_>>,
) -> Replaced {
    let mut replaced = Replaced::default();
    for name in clusters.to.diff_from(had).names() {
        let can_stay = || clusters.from.held(name).is_some() && !cannot_stay(cx, name);
        let is_replaced = match (clusters.to.get(name), clusters.client) {
            // A cluster that was unknown to the server can return in the client's version.
            (Some(cluster), Some(client)) if clusters.from.is_pending(name) => {
                !client.delivered().holds(cluster, client.subscription())
            }
            (cluster, _) => cluster.is_some() || !can_stay(),
        };
        if is_replaced {
            replaced.is_reuse |= had.held(name).is_some();
            replaced.keys.push(clusters.key(name));
        }
    }
    let Some(endpoints) = endpoints else {
        return replaced;
    };
    for assignment in endpoints.diff.upserts() {
        let before = endpoints
            .from
            .get(assignment.name())
            .and_then(|of| cx.addresses(of));
        let Some((mut before, after)) =
            before.and_then(|before| Some((before, cx.addresses(assignment)?)))
        else {
            continue;
        };
        before.sort_unstable();
        if !after.is_empty()
            && after
                .iter()
                .all(|address| before.binary_search(address).is_err())
        {
            replaced.is_reuse |= !before.is_empty();
            replaced.keys.push(endpoints.key(assignment.name()));
        }
    }
    replaced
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

/// Divides the changes into units. Each change joins the resources that refer to it, so two changes are one unit if a request
/// can pass both.
pub(super) fn divide(
    cx: &Context<'_>,
    changes: &[Change<'_>],
    replaced: Replaced,
    knowledge: Knowledge,
) -> Vec<Unit> {
    let graph = Graph::new(cx, changes);
    let mut sets = Partition::default();
    let changed = || {
        changes
            .iter()
            .flat_map(|of| of.diff.names().map(move |name| (of, name)))
    };
    let mut ahead: Vec<_> = changed().map(|(of, name)| of.key(name)).collect();
    ahead.iter().for_each(|key| sets.join(key, key));
    while let Some(key) = ahead.pop() {
        for (parent, _) in graph.parents(&key) {
            // A cluster that uses an extension configuration is not delayed with it.
            if parent.0 != *cx.cluster_type.url() {
                ahead.extend((!sets.ids.contains_key(&parent)).then(|| parent.clone()));
                sets.join(&key, &parent);
            }
        }
    }
    changes
        .iter()
        .for_each(|change| join_collisions(cx, change, &mut sets));
    // Route configurations and virtual hosts refer to no resource that another listener could use.
    let routes = cx.config.type_with(Draining::KeepsSubscription);
    let routes = routes.map_or(u16::MAX, |url| cx.config.types().get(url).rank());
    let is_guessed = knowledge == Knowledge::UnknownType
        || changed().any(|(of, name)| of.resource_type.rank() < routes && of.from.is_pending(name));
    if is_guessed || knowledge == Knowledge::Arriving {
        sets.join_all(changed().map(|(of, name)| of.key(name)));
    }

    let users = graph.previous_users(replaced.keys);
    let listeners = cx.config.type_with(Draining::KeepsVersion);
    let place = |key: &Key| {
        (
            Some(&key.0) != listeners,
            cx.config.types().get(&key.0).rank(),
        )
    };
    let unit = |keys: Vec<Key>| {
        let is_nacked =
            |(url, name): &Key| cx.requested(url).is_some_and(|of| of.uses_previous(name));
        let mut unit = Unit {
            name: keys.iter().min_by_key(|key| place(key))?.clone(),
            members: Vec::new(),
            is_broken: keys.iter().any(|key| users.contains(key)),
            nacked: keys.iter().filter(|key| is_nacked(key)).cloned().collect(),
            is_guessed,
        };
        for key in keys {
            let Some(change) = changes
                .iter()
                .find(|of| *of.url() == key.0 && of.changes(&key.1))
            else {
                continue;
            };
            unit.is_broken |= replaced.is_reuse && change.from.is_pending(&key.1);
            let version = change.to.entry(&key.1).map(Resource::version).cloned();
            unit.members.push((key, version));
        }
        Some(unit)
    };
    sets.into_sets().filter_map(unit).collect()
}

/// Joins resources that take each other's place, such as listeners with the same port, before or after the change.
fn join_collisions(cx: &Context<'_>, change: &Change<'_>, sets: &mut Partition) {
    if change.resource_type.split() == ResponseSplit::RemovalsLast {
        return;
    }
    let mut owners = BTreeMap::new();
    for name in change.diff.names() {
        for version in change.from.get(name).into_iter().chain(change.to.get(name)) {
            let Some(addresses) = cx.addresses(version) else {
                return sets.join_all(change.diff.names().map(|name| change.key(name)));
            };
            for address in addresses {
                let owner = *owners.entry(address).or_insert(name);
                sets.join(&change.key(owner), &change.key(name));
            }
        }
    }
}

/// The references before and after the changes.
struct Graph<'a> {
    cx: &'a Context<'a>,
    /// The referrers that no longer refer to a resource, by that resource.
    dropped: BTreeMap<Key, Vec<Key>>,
    /// Pairs of a resource and a referrer that did not need it before.
    new: BTreeSet<(Key, Key)>,
}

impl<'a> Graph<'a> {
    fn new(cx: &'a Context<'a>, changes: &[Change<'_>]) -> Self {
        let (mut dropped, mut new) = (BTreeMap::<_, Vec<_>>::new(), BTreeSet::new());
        let target = |of: &NewReference| (of.target().clone(), of.name().clone());
        for change in changes {
            change.new_references(cx, |of| {
                new.insert((target(of), change.key(of.referrer())));
            });
            change
                .to
                .for_each_dropped_reference(&change.from, cx.config.references(), |of| {
                    dropped
                        .entry(target(of))
                        .or_default()
                        .push(change.key(of.referrer()));
                });
        }
        Self { cx, dropped, new }
    }

    /// The resources that refer to one, each with whether its previous version depended on it.
    fn parents(&self, (url, name): &Key) -> Vec<(Key, bool)> {
        let mut parents = Vec::new();
        for pattern in patterns(name) {
            let target = (url.clone(), pattern);
            let dropped = self.dropped.get(&target).into_iter().flatten();
            parents.extend(dropped.map(|parent| (parent.clone(), true)));
            let matters = |of: &Reference| url != self.cx.cluster_type.url() || is_needed(of);
            for referrer in self.cx.referrers_of(url, &target.1) {
                let edge = (
                    target.clone(),
                    (referrer.type_url().clone(), referrer.name().clone()),
                );
                let is_old = matters(referrer.reference()) && !self.new.contains(&edge);
                parents.push((edge.1, is_old));
            }
        }
        parents
    }

    /// The resources whose previous versions depend on one of these, directly or not.
    fn previous_users(&self, mut ahead: Vec<Key>) -> BTreeSet<Key> {
        let mut users = BTreeSet::new();
        while let Some(key) = ahead.pop() {
            let old = self.parents(&key).into_iter().filter(|(_, is_old)| *is_old);
            ahead.extend(
                old.map(|(user, _)| user)
                    .filter(|user| users.insert(user.clone())),
            );
        }
        users
    }
}

/// The names in references that match a resource: its own, `*`, its glob collection, and each prefix that ends in `/`.
fn patterns(name: &Name) -> impl Iterator<Item = Name> {
    let prefixes = name
        .match_indices('/')
        .map(|(at, _)| Name::from(&name[..=at]));
    [name.clone(), "*".into()]
        .into_iter()
        .chain(name.glob())
        .chain(prefixes)
}

/// Disjoint sets of resources (union-find).
#[derive(Debug, Default)]
struct Partition {
    ids: BTreeMap<Key, usize>,
    parents: Vec<usize>,
}

impl Partition {
    /// The representative of the set of a resource, which is added if necessary.
    fn find(&mut self, key: &Key) -> usize {
        let mut id = *self.ids.entry(key.clone()).or_insert(self.parents.len());
        if id == self.parents.len() {
            self.parents.push(id);
        }
        while self.parents[id] != id {
            self.parents[id] = self.parents[self.parents[id]];
            id = self.parents[id];
        }
        id
    }

    fn join(&mut self, a: &Key, b: &Key) {
        let (a, b) = (self.find(a), self.find(b));
        self.parents[a.max(b)] = a.min(b);
    }

    fn join_all(&mut self, mut keys: impl Iterator<Item = Key>) {
        if let Some(first) = keys.next() {
            keys.for_each(|key| self.join(&first, &key));
        }
    }

    /// Each set, sorted.
    fn into_sets(mut self) -> impl Iterator<Item = Vec<Key>> {
        let mut sets = BTreeMap::<_, Vec<_>>::new();
        for key in Vec::from_iter(self.ids.keys().cloned()) {
            sets.entry(self.find(&key)).or_default().push(key);
        }
        sets.into_values()
    }
}
