//! Finds the pieces that contain the last good result of a failed part.
//!
//! For example, the part `host shop` names its virtual host, and reads the last good value of `rule shop/0`. The function of the group
//! puts this host into the route configuration `http`. The walk follows the value upwards, and finds the host `shop` of `http`. Without
//! the name, the value could be anywhere in `http`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_analysis::pieces::{Piece, Pieces};
use portolan_core::Resource;
use portolan_core::well_known::{LISTENER, ROUTE, VIRTUAL_HOST};

use crate::deletion_guard::member_loss::{hosts_in_chain, name_of_host};
use crate::tracked::assembly::inclusions::{Inclusion, Inclusions};
use crate::tracked::graph::run::Run;
use crate::tracked::graph::{Instance, InstanceId};
use crate::tracked::{Key, PartError};

#[derive(Default)]
pub(crate) struct LastGoodPieces<'a> {
    /// The virtual hosts and filter chains that a part names. They can be closed.
    pub(crate) named: BTreeMap<Piece, LastGood<'a>>,
    /// The route configurations, discovered hosts and chains with inline routes in which the stale host is unknown or cannot be closed.
    /// An entry holds the changes of the access rules in front of it, until the part is corrected.
    pub(crate) unnamed: BTreeMap<Piece, &'a PartError>,
}

/// The last good result in a piece.
#[derive(Clone, Copy)]
pub(crate) struct LastGood<'a> {
    pub(crate) cause: &'a PartError,
    pub(crate) run: &'a Arc<Run>,
    /// The failed part.
    pub(crate) part: &'a Instance,
}

impl<'a> LastGoodPieces<'a> {
    /// The new side of `change` has the result of the parts.
    pub(crate) fn of(inclusions: &'a Inclusions, change: &Pieces<'_>) -> Self {
        let mut search = Search {
            inclusions,
            change,
            found: Self::default(),
            containers: BTreeMap::new(),
        };
        for (fallback, cause) in inclusions.fallbacks() {
            // The first call of a fallback is that of the failed part.
            if let Some((part, _)) = fallback.run.values().next()
                && let Some(failed) = inclusions.get(part.id())
                && let Some(run) = &failed.run.last_good
            {
                search.follow(fallback, LastGood { cause, run, part });
            }
        }
        search.found
    }
}

struct Search<'a, 'c, 's> {
    inclusions: &'a Inclusions,
    change: &'c Pieces<'s>,
    found: LastGoodPieces<'a>,
    /// The resources of each visited part that can contain a host. One reader can have thousands of stale values, and as many clusters.
    containers: BTreeMap<InstanceId, Vec<Container>>,
}

#[derive(Clone)]
struct Container {
    resource: Piece,
    /// For a listener, its chains with inline routes, each with the names of their hosts.
    inline_hosts: Arc<[(Piece, BTreeSet<String>)]>,
}

impl<'a> Search<'a, '_, '_> {
    fn follow(&mut self, fallback: &'a Inclusion, last_good: LastGood<'a>) {
        let mut ahead = vec![(fallback, &[][..])];
        let mut visited = BTreeSet::new();
        while let Some((inclusion, mut names)) = ahead.pop() {
            // A value belongs to the nearest part that names a piece.
            if names.is_empty() {
                names = &inclusion.run.names;
            }
            if !visited.insert((inclusion.id(), names)) {
                continue;
            }
            let Some(run) = inclusion.included_run() else {
                continue;
            };
            for container in self.containers_of(run) {
                self.add(&container, names, last_good);
            }
            // A certificate or a backend usually returns `()`, which puts nothing into the host that reads it.
            if run.has_value() {
                let readers = self.inclusions.get_all(inclusion.readers());
                ahead.extend(readers.map(|reader| (reader, names)));
            }
        }
    }

    /// Records where in a resource the stale value is. With empty `names`, it can be anywhere.
    fn add(&mut self, container: &Container, names: &[Key], last_good: LastGood<'a>) {
        let resource = &container.resource;
        let mut has_named_member = false;
        for (_, name) in names.iter().filter(|(url, _)| *url == resource.type_url) {
            let member = resource.with_member(name);
            let [_, built] = self.change.contents(&member);
            // A host can always be closed. A chain cannot if its listener has a `filter_chain_matcher` or uses UDP.
            if built.is_some() && self.change.can_close(&member) {
                has_named_member = true;
                self.found.named.entry(member).or_insert(last_good);
            }
        }
        if has_named_member {
            return;
        }
        let unnamed = &mut self.found.unnamed;
        if resource.type_url == LISTENER {
            for (chain, hosts) in container.inline_hosts.iter() {
                let is_inline = |(url, name): &Key| *url == ROUTE && hosts.contains(name.as_str());
                let is_chain =
                    |(url, name): &Key| *url == LISTENER && chain.member.as_ref() == Some(name);
                if names.is_empty() || names.iter().any(|key| is_inline(key) || is_chain(key)) {
                    unnamed.entry(chain.clone()).or_insert(last_good.cause);
                }
            }
            return;
        }
        // A discovered host has no closed version. Only those of the failed part itself are known to be stale.
        let mut own = last_good.run.resources.iter();
        let is_own_discovered_host =
            resource.type_url == VIRTUAL_HOST && own.any(|own| Piece::of(own) == *resource);
        if names.is_empty() || is_own_discovered_host {
            unnamed.entry(resource.clone()).or_insert(last_good.cause);
        }
    }

    fn containers_of(&mut self, run: &Run) -> Vec<Container> {
        if !run.types.decides() {
            return Vec::new();
        }
        let change = self.change;
        let containers = self.containers.entry(run.part.id()).or_insert_with(|| {
            let can_contain_hosts = |resource: &&Resource| {
                [ROUTE, VIRTUAL_HOST, LISTENER].contains(resource.type_url())
            };
            let resources = run.resources.iter().filter(can_contain_hosts);
            resources
                .map(|resource| Container::of(resource, change))
                .collect()
        });
        containers.clone()
    }
}

impl Container {
    fn of(resource: &Resource, change: &Pieces<'_>) -> Self {
        let mut inline_hosts = Vec::new();
        if *resource.type_url() == LISTENER {
            for chain in Piece::members(resource) {
                let [_, bodies] = change.contents(&chain);
                let hosts = bodies
                    .iter()
                    .flatten()
                    .flat_map(|body| hosts_in_chain(body));
                let names = BTreeSet::from_iter(hosts.filter_map(name_of_host).map(str::to_owned));
                if !names.is_empty() {
                    inline_hosts.push((chain, names));
                }
            }
        }
        Self {
            resource: Piece::of(resource),
            inline_hosts: inline_hosts.into(),
        }
    }
}
