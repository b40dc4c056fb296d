//! The indexes of a group: the managers of each route configuration, the clusters that get a hash, and the resources whose verdict depends on a partner.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use portolan_core::Name;
use portolan_core::internal::FastHasher;

use super::ResourceKey;
use super::intake::Pipeline;
use super::summary::{Manager, RouteSource};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Partner {
    Cluster(Name),
    ManagersOf(RouteSource),
    /// The fields of a route configuration for the domains of its hosts from VHDS.
    HostMatchingOf(Name),
    /// The overrides of a route configuration, which its hosts from VHDS inherit.
    SwitchesOf(Name),
    /// The routes that give a hash to a cluster.
    HashesFor(Name),
}

/// The connection managers that use each source of routes. Those with equal pipelines are only counted.
#[derive(Debug, Default)]
pub(super) struct Managers(BTreeMap<RouteSource, Vec<(Pipeline, usize)>>);

impl Managers {
    pub(super) fn pipelines_for(
        &self,
        source: &RouteSource,
    ) -> impl Iterator<Item = &Pipeline> + use<'_> {
        self.0
            .get(source)
            .into_iter()
            .flatten()
            .map(|(pipeline, _)| pipeline)
    }

    /// Returns the partners that have changed. Those that another manager with the same pipeline uses have not.
    pub(super) fn add(&mut self, manager: &Manager) -> Vec<Partner> {
        let sources = manager.sources();
        Vec::from_iter(sources.filter_map(|source| self.add_to(source, &manager.pipeline)))
    }

    /// The result is as for [`add`](Self::add).
    pub(super) fn remove(&mut self, manager: &Manager) -> Vec<Partner> {
        let sources = manager.sources();
        Vec::from_iter(sources.filter_map(|source| self.remove_from(source, &manager.pipeline)))
    }

    fn add_to(&mut self, source: RouteSource, added: &Pipeline) -> Option<Partner> {
        let sorted = self.0.entry(source.clone()).or_default();
        match sorted.binary_search_by(|(pipeline, _)| pipeline.cmp(added)) {
            Ok(at) => {
                sorted[at].1 += 1;
                None
            }
            Err(at) => {
                sorted.insert(at, (added.clone(), 1));
                Some(Partner::ManagersOf(source))
            }
        }
    }

    fn remove_from(&mut self, source: RouteSource, removed: &Pipeline) -> Option<Partner> {
        let sorted = self.0.get_mut(&source)?;
        let at = sorted
            .binary_search_by(|(pipeline, _)| pipeline.cmp(removed))
            .ok()?;
        sorted[at].1 -= 1;
        if sorted[at].1 > 0 {
            return None;
        }
        sorted.remove(at);
        if sorted.is_empty() {
            self.0.remove(&source);
        }
        Some(Partner::ManagersOf(source))
    }
}

/// The number of routes that give a hash to each cluster. No number is 0.
#[derive(Debug, Default)]
pub(super) struct HashedClusters(BTreeMap<Name, usize>);

impl HashedClusters {
    pub(super) fn has(&self, cluster: &Name) -> bool {
        self.0.contains_key(cluster)
    }

    /// Returns the partner that has changed, if this is the cluster's first route.
    pub(super) fn add(&mut self, cluster: &Name) -> Option<Partner> {
        let count = self.0.entry(cluster.clone()).or_default();
        *count += 1;
        if *count > 1 {
            return None;
        }
        Some(Partner::HashesFor(cluster.clone()))
    }

    /// Returns the partner that has changed, if this was the cluster's last route.
    pub(super) fn remove(&mut self, cluster: &Name) -> Option<Partner> {
        let count = self.0.get_mut(cluster)?;
        *count -= 1;
        if *count > 0 {
            return None;
        }
        self.0.remove(cluster);
        Some(Partner::HashesFor(cluster.clone()))
    }
}

/// Each partner with each resource that depends on it. No element has `None`, which is the start of a partner's range.
#[derive(Debug, Default)]
pub(super) struct Dependents(BTreeSet<(Partner, Option<ResourceKey>)>);

impl Dependents {
    pub(super) fn of(&self, partner: Partner) -> impl Iterator<Item = &ResourceKey> {
        let pairs = self.0.range((partner.clone(), None)..);
        pairs
            .take_while(move |(own, _)| *own == partner)
            .filter_map(|(_, key)| key.as_ref())
    }

    pub(super) fn replace(&mut self, key: &ResourceKey, old: &[Partner], new: &[Partner]) {
        if old == new {
            return;
        }
        let old: HashSet<_, FastHasher> = old.iter().collect();
        let new: HashSet<_, FastHasher> = new.iter().collect();
        for &partner in old.difference(&new) {
            self.0.remove(&(partner.clone(), Some(key.clone())));
        }
        for &partner in new.difference(&old) {
            self.0.insert((partner.clone(), Some(key.clone())));
        }
    }
}
