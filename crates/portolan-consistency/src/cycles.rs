use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use portolan_core::well_known::CLUSTER;
use portolan_core::{Name, Reference, References, Snapshot};

/// The known cycles, indexed by each member. A cycle is a set of aggregate clusters that contain each other, directly
/// or through other clusters.
#[derive(Debug, Default)]
pub(crate) struct Cycles(BTreeMap<Name, Arc<BTreeSet<Name>>>);

impl Cycles {
    /// Removes and returns the cycle of a cluster.
    pub(crate) fn take(&mut self, name: &Name) -> Option<Arc<BTreeSet<Name>>> {
        let cycle = self.0.remove(name)?;
        for member in &*cycle {
            self.0.remove(member);
        }
        Some(cycle)
    }

    /// Whether exactly this cycle is known.
    pub(crate) fn contains(&self, cycle: &BTreeSet<Name>) -> bool {
        let known = cycle.first().and_then(|first| self.0.get(first));
        known.is_some_and(|known| **known == *cycle)
    }

    /// Adds a cycle. Its members must not be in another one.
    pub(crate) fn put(&mut self, cycle: BTreeSet<Name>) {
        let cycle = Arc::new(cycle);
        for member in &*cycle {
            self.0.insert(member.clone(), Arc::clone(&cycle));
        }
    }
}

/// The cycles that the clusters `starts` are in or contain, by Kosaraju's algorithm. It visits each cluster twice.
pub(crate) fn cycles_from(
    starts: &BTreeSet<Name>,
    snapshot: &Snapshot,
    references: &dyn References,
) -> Vec<BTreeSet<Name>> {
    let members_of = |name: &Name| members(name, snapshot, references).map(Reference::name);
    let mut holders = BTreeMap::<&Name, Vec<&Name>>::new();
    let mut unassigned = BTreeSet::new();
    // The clusters in the order in which a depth-first search leaves them.
    let mut finished = Vec::new();
    for start in starts {
        if members_of(start).next().is_none() || !unassigned.insert(start) {
            continue;
        }
        let mut path = vec![(start, members_of(start))];
        while let Some((holder, rest)) = path.last_mut() {
            let holder = *holder;
            let Some(member) = rest.next() else {
                finished.push(holder);
                path.pop();
                continue;
            };
            holders.entry(member).or_default().push(holder);
            if unassigned.insert(member) {
                path.push((member, members_of(member)));
            }
        }
    }
    let mut cycles = Vec::new();
    for last in finished.into_iter().rev() {
        if !unassigned.contains(last) {
            continue;
        }
        // Of the clusters that remain, only those of its own cycle contain this one.
        let mut cycle = BTreeSet::new();
        let mut ahead = vec![last];
        while let Some(member) = ahead.pop() {
            for &holder in holders.get(member).into_iter().flatten() {
                if unassigned.contains(holder) && cycle.insert(holder.clone()) {
                    ahead.push(holder);
                }
            }
        }
        unassigned.remove(last);
        for member in &cycle {
            unassigned.remove(member);
        }
        if !cycle.is_empty() {
            cycles.push(cycle);
        }
    }
    cycles
}

/// The shortest path from a cluster back to itself, without the repeated end.
pub(crate) fn shortest_cycle(
    start: &Name,
    snapshot: &Snapshot,
    references: &dyn References,
) -> Vec<Name> {
    let mut reached = BTreeMap::new();
    let mut ahead = VecDeque::from([start.clone()]);
    while let Some(from) = ahead.pop_front() {
        for member in members(&from, snapshot, references).map(Reference::name) {
            if member == start {
                return path_to(from, &reached);
            }
            if !reached.contains_key(member) {
                reached.insert(member.clone(), from.clone());
                ahead.push_back(member.clone());
            }
        }
    }
    Vec::new()
}

/// The path from the start to `end`.
fn path_to(end: Name, reached: &BTreeMap<Name, Name>) -> Vec<Name> {
    let mut path = vec![end];
    while let Some(before) = path.last().and_then(|name| reached.get(name)) {
        path.push(before.clone());
    }
    path.reverse();
    path
}

/// The members of an aggregate cluster.
pub(crate) fn members<'a>(
    name: &str,
    snapshot: &'a Snapshot,
    references: &dyn References,
) -> impl Iterator<Item = &'a Reference> + use<'a> {
    let cluster = snapshot.lookup(&CLUSTER, name).present();
    let facts = cluster.map(|cluster| cluster.facts(references).references());
    let all = facts.unwrap_or_default().iter();
    all.filter(|reference| is_member(reference))
}

/// Whether a cluster's reference names a member. Other references to clusters do not count: a cluster may mirror requests to
/// itself.
pub(crate) fn is_member(reference: &Reference) -> bool {
    *reference.target() == CLUSTER && reference.path().starts_with("cluster_type.")
}
