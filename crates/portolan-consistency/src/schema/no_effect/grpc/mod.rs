//! Resources that proxyless gRPC cannot use, although Envoy can.
//!
//! The rules judge only what gRPC reads. Say a group has the API listener `shop`, whose routes `r` have the hosts `shop` and `www`.
//!
//! 1. `listeners.rs` judges the listener, and finds the name `r` in it.
//! 2. `tables.rs` notes the listener as a reader of `r`. gRPC parses all hosts, so both can cause a NACK, which `hosts.rs` finds. Only the
//!    host `shop` gets the calls, so only its ignored settings count.
//! 3. `reach.rs` follows the clusters of that host to their members and endpoints, which `clusters.rs` and `endpoints.rs` judge.
//!
//! Each step counts its readers, so an edit visits only the resources that gain their first reader or lose their last one. A group without
//! a listener for gRPC has no state, and reads only the top level of its changed listeners.
//!
//! A rule for a NACK needs two of gRPC's C core, grpc-go and grpc-java to object. The `other-clients rules` gate compares each rule with real clients.

mod clusters;
mod endpoints;
mod faults;
mod filters;
mod hosts;
mod listeners;
mod rbac;
mod reach;
mod tables;
mod tls;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_core::{Name, Snapshot};

use self::faults::Faults;
pub(super) use self::hosts::Host;
pub(super) use self::listeners::GrpcListener;
use self::listeners::Links;
use self::reach::{Reach, Target};
use self::tables::Table;
use super::fault::Fault;
use super::{ResourceKey, served};
use crate::Checks;
use crate::change::EntryChange;
use crate::schema::structure::Body;
use crate::soundness::keeps_soundness;

/// The resources of a group that gRPC reads.
///
/// Between updates, `tables` has exactly the route configurations that `listeners` name, whether they exist or not. `reach` counts each
/// cluster once for each inline host and each host of `tables` that a client has chosen.
#[derive(Debug, Default)]
pub(super) struct Grpc {
    listeners: BTreeMap<Name, Arc<GrpcListener>>,
    tables: BTreeMap<Name, Table>,
    reach: Reach,
    /// Whether the group has other listeners too. A setting that gRPC ignores can then be meant for Envoy.
    has_envoy: bool,
}

/// One update of the state.
struct Update<'a> {
    snapshot: &'a Snapshot,
    checks: &'a Checks,
    /// The resources whose faults can have changed.
    outdated: &'a mut BTreeSet<ResourceKey>,
}

impl Grpc {
    /// Adds the resources whose [faults](Self::faults) can have changed to `outdated`.
    pub(super) fn update(
        &mut self,
        changes: &[EntryChange],
        snapshot: &Snapshot,
        checks: &Checks,
        outdated: &mut BTreeSet<ResourceKey>,
    ) {
        let update = &mut Update {
            snapshot,
            checks,
            outdated,
        };
        // The listeners come last, because a resource that gets its first reader is read in its new version anyway.
        if !self.listeners.is_empty() {
            for change in changes {
                self.follow(change, update);
            }
        }
        for change in changes.iter().filter(|change| change.type_url == LISTENER) {
            self.replace_listener(change, update);
        }
        if !self.listeners.is_empty() {
            self.look_for_envoy(update);
        }
    }

    /// The faults of a resource, with the paths to their fields.
    pub(super) fn faults(
        &self,
        (type_url, name): &ResourceKey,
        snapshot: &Snapshot,
        checks: &Checks,
    ) -> Vec<(String, Fault)> {
        if self.listeners.is_empty() {
            return Vec::new();
        }
        let body = || served(snapshot, checks, type_url, name).map(|resource| resource.body());
        let mut faults = Faults::default();
        if *type_url == LISTENER
            && let Some(listener) = self.listeners.get(name)
        {
            faults = listener.faults.clone();
            if let Some(client) = &listener.links.client {
                for table_name in &listener.links.tables {
                    self.tables[table_name].check_domains(table_name, client, &mut faults);
                }
            }
        } else if *type_url == ROUTE
            && let Some(table) = self.tables.get(name)
        {
            table.check(&mut faults);
        } else if *type_url == CLUSTER
            && self.reach.has(Target::Cluster(name.clone()))
            && let Some(bytes) = body()
        {
            clusters::check(Body::new(&bytes), &mut faults);
        } else if *type_url == ENDPOINT
            && self.reach.has(Target::Endpoints(name.clone()))
            && let Some(bytes) = body()
        {
            endpoints::check(Body::new(&bytes), &mut faults);
        }
        if !self.has_envoy {
            faults.always.append(&mut faults.without_envoy);
        }
        faults.always
    }

    /// Applies the change of a resource that the listeners can reach.
    fn follow(&mut self, change: &EntryChange, update: &mut Update<'_>) {
        let name = &change.name;
        let is_read = if change.type_url == ENDPOINT {
            self.reach.has(Target::Endpoints(name.clone()))
        } else if change.type_url == CLUSTER && self.reach.has(Target::Cluster(name.clone())) {
            // A cluster with the same references reaches the same members and endpoints.
            if !keeps_soundness(change, update.checks) {
                self.reach.follow_again(name, update);
            }
            true
        } else if change.type_url == ROUTE
            && let Some(table) = self.tables.get_mut(name)
        {
            table.reload(name, &mut self.reach, update);
            true
        } else {
            false
        };
        if is_read {
            let key = (change.type_url.clone(), name.clone());
            update.outdated.insert(key);
        }
    }

    fn replace_listener(&mut self, change: &EntryChange, update: &mut Update<'_>) {
        let name = &change.name;
        let new = change
            .new
            .as_ref()
            .and_then(|new| GrpcListener::of(new, update.checks));
        let old = match &new {
            Some(new) => self.listeners.insert(name.clone(), Arc::clone(new)),
            None => self.listeners.remove(name),
        };
        if old.is_none() && new.is_none() {
            return;
        }
        update.outdated.insert((LISTENER, name.clone()));
        let old_links = old.as_ref().map(|old| &old.links);
        let new_links = new.as_ref().map(|new| &new.links);
        if old_links == new_links {
            return;
        }
        if let Some(links) = old_links {
            self.unlink(name, links, update);
        }
        if let Some(links) = new_links {
            self.link(name, links, update);
        }
    }

    fn link(&mut self, listener: &Name, links: &Links, update: &mut Update<'_>) {
        self.reach.add(&links.clusters, update);
        for name in &links.tables {
            let table = self.tables.entry(name.clone()).or_default();
            if !table.has_readers() {
                table.reload(name, &mut self.reach, update);
                update.outdated.insert((ROUTE, name.clone()));
            }
            let changes_faults = match &links.client {
                Some(client) => table.add_client(listener, client, &mut self.reach, update),
                None => table.add_server(),
            };
            if changes_faults {
                update.outdated.insert((ROUTE, name.clone()));
            }
        }
    }

    fn unlink(&mut self, listener: &Name, links: &Links, update: &mut Update<'_>) {
        self.reach.remove(&links.clusters, update);
        for name in &links.tables {
            let Some(table) = self.tables.get_mut(name) else {
                continue;
            };
            let changes_faults = match &links.client {
                Some(_) => table.remove_client(listener, &mut self.reach, update),
                None => table.remove_server(),
            };
            let is_unread = !table.has_readers();
            if is_unread {
                self.tables.remove(name);
            }
            if changes_faults || is_unread {
                update.outdated.insert((ROUTE, name.clone()));
            }
        }
    }

    /// Updates `has_envoy`. It decides which faults count, so its change outdates each resource that gRPC reads.
    fn look_for_envoy(&mut self, update: &mut Update<'_>) {
        let all = update.snapshot.set(&LISTENER).map_or(0, |set| set.len());
        let has_envoy = all > self.listeners.len() || update.checks.has_external(&LISTENER);
        if has_envoy == self.has_envoy {
            return;
        }
        self.has_envoy = has_envoy;
        let listeners = self.listeners.keys().map(|name| (LISTENER, name.clone()));
        let tables = self.tables.keys().map(|name| (ROUTE, name.clone()));
        let reached = self.reach.all().map(Target::key);
        update
            .outdated
            .extend(listeners.chain(tables).chain(reached));
    }
}
