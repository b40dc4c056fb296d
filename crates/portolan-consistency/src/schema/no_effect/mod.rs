//! Finds settings that Envoy ACKs and that do not work, and resources that gRPC cannot use.
//!
//! Say a route has an override with the key `ratelimit`, and its listener has a filter with the name `limit`.
//!
//! 1. `read.rs` writes a *summary* of each changed resource. The route's has a setting that needs a filter `ratelimit`, and the
//!    listener's has its filters. The rules of `alone.rs`, `route_settings.rs` and `matches.rs` need no other resource, so the summary
//!    already has their faults.
//! 2. `judge.rs` looks for the filter in the listeners of these routes, and in the route's cluster. These are the *partners* of the route
//!    configuration. None has the filter, which is a finding.
//! 3. Later, the listener renames its filter. `partners.rs` finds the resources that depend on these filters, and step 2 runs again for
//!    their stored summaries. Any other edit of the listener judges no route.
//!
//! A fault is an advisory, unless the ignored setting would refuse a client. `access.rs` recognizes such settings.
//!
//! `grpc/` has the rules for proxyless gRPC. They start at its listeners, and have summaries and indexes of their own.

mod access;
mod address_ranges;
mod alone;
mod alternatives;
mod clusters;
mod domains;
mod fault;
mod fields;
mod filters;
mod grpc;
mod health_checks;
mod intake;
mod judge;
mod matches;
mod members;
mod omissions;
mod partners;
mod read;
mod reselection;
mod route_settings;
mod summary;
mod superseded;
mod targets;
mod value_tests;

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::{
    CLUSTER, EXTENSION_CONFIG, LISTENER, ROUTE, SCOPED_ROUTE, VIRTUAL_HOST,
};
use portolan_core::{Name, Resource, Snapshot, TypeUrl};

use self::fault::Fault;
use self::grpc::Grpc;
use self::judge::Judge;
use self::partners::{Dependents, HashedClusters, Managers, Partner};
pub(crate) use self::summary::Summaries;
use self::summary::{Part, hashed_clusters, host_matching, switches};
use crate::change::EntryChange;
use crate::finding::FindingKey;
use crate::report::Store;
use crate::{Checks, Finding, FindingKind, Severity};

const TYPES_WITH_SETTINGS: &[TypeUrl] = &[
    CLUSTER,
    ROUTE,
    VIRTUAL_HOST,
    LISTENER,
    EXTENSION_CONFIG,
    SCOPED_ROUTE,
];

type ResourceKey = (TypeUrl, Name);

/// The state of the search in the successive snapshots of a group.
///
/// Between updates, `managers` and `hashed` have exactly the connection managers and hash policies of `resources`, and `dependents` has
/// exactly their partners.
#[derive(Debug, Default)]
pub(crate) struct NoEffectSearch {
    /// Only those with a summary that is not empty.
    resources: BTreeMap<ResourceKey, Summarized>,
    managers: Managers,
    hashed: HashedClusters,
    dependents: Dependents,
    grpc: Grpc,
}

#[derive(Debug, Default)]
struct Summarized {
    parts: Vec<Part>,
    partners: Vec<Partner>,
}

impl NoEffectSearch {
    /// Updates the findings in `store`, if the checks look for this kind.
    pub(crate) fn update(
        &mut self,
        changes: &[EntryChange],
        next: &Snapshot,
        checks: &Checks,
        store: &mut Store,
    ) {
        if !checks.seeks_no_effect() {
            return;
        }
        let mut outdated = BTreeSet::new();
        for change in changes {
            if TYPES_WITH_SETTINGS.contains(&change.type_url) {
                self.summarize(change, checks, &mut outdated);
            }
            if change.type_url == CLUSTER {
                self.follow_cluster(change, &mut outdated);
            }
        }
        self.grpc.update(changes, next, checks, &mut outdated);
        for key in outdated {
            let mut faults = self.judge(&key, next, checks);
            faults.extend(self.grpc.faults(&key, next, checks));
            report(key, faults, checks, store);
        }
    }

    fn summarize(
        &mut self,
        change: &EntryChange,
        checks: &Checks,
        outdated: &mut BTreeSet<ResourceKey>,
    ) {
        let parts = change
            .new
            .as_ref()
            .map_or_else(Vec::new, |new| checks.summaries.of(new));
        if parts.is_empty() && change.old.is_none() {
            return;
        }
        let key = (change.type_url.clone(), change.name.clone());
        if parts.is_empty() && !self.resources.contains_key(&key) {
            return;
        }
        let stored = self.resources.entry(key.clone()).or_default();
        // The new managers and hashes come first, so that the count of an unchanged one never reaches zero.
        let mut changed_partners = BTreeSet::new();
        for manager in parts.iter().flat_map(|part| &part.summary.managers) {
            changed_partners.extend(self.managers.add(manager));
        }
        for manager in stored.parts.iter().flat_map(|part| &part.summary.managers) {
            changed_partners.extend(self.managers.remove(manager));
        }
        for cluster in hashed_clusters(&parts) {
            changed_partners.extend(self.hashed.add(cluster));
        }
        for cluster in hashed_clusters(&stored.parts) {
            changed_partners.extend(self.hashed.remove(cluster));
        }
        if host_matching(&parts) != host_matching(&stored.parts) {
            changed_partners.insert(Partner::HostMatchingOf(change.name.clone()));
        }
        if !switches(&parts).eq(switches(&stored.parts)) {
            changed_partners.insert(Partner::SwitchesOf(change.name.clone()));
        }
        stored.parts = parts;
        for partner in changed_partners {
            outdated.extend(self.dependents.of(partner).cloned());
        }
        outdated.insert(key);
    }

    /// `clusters::are_alike` must compare each property of a cluster that `judge.rs` reads, or a verdict outlives an edit of it.
    fn follow_cluster(&self, change: &EntryChange, outdated: &mut BTreeSet<ResourceKey>) {
        let mut dependents = self
            .dependents
            .of(Partner::Cluster(change.name.clone()))
            .peekable();
        if dependents.peek().is_none() {
            return;
        }
        let is_alike = matches!((&change.old, &change.new), (Some(old), Some(new)) if clusters::are_alike(old, new));
        if !is_alike {
            outdated.extend(dependents.cloned());
        }
    }

    fn judge(
        &mut self,
        key: &ResourceKey,
        snapshot: &Snapshot,
        checks: &Checks,
    ) -> Vec<(String, Fault)> {
        let (type_url, name) = key;
        let mut stored = self.resources.remove(key).unwrap_or_default();
        let resource = snapshot.set(type_url).and_then(|set| set.get(name));
        let Some(resource) = resource.filter(|_| !stored.parts.is_empty()) else {
            self.dependents.replace(key, &stored.partners, &[]);
            return Vec::new();
        };
        let mut judge = Judge {
            resource,
            snapshot,
            checks,
            search: self,
            partners: Vec::new(),
            needs: BTreeMap::new(),
        };
        let faults = judge.faults(&stored.parts);
        let partners = judge.partners;
        self.dependents.replace(key, &stored.partners, &partners);
        stored.partners = partners;
        self.resources.insert(key.clone(), stored);
        faults
    }
}

/// A resource of the snapshot, unless clients get one of this name from elsewhere.
fn served<'a>(
    snapshot: &'a Snapshot,
    checks: &Checks,
    type_url: &TypeUrl,
    name: &Name,
) -> Option<&'a Resource> {
    if checks.is_external(type_url, name) {
        return None;
    }
    snapshot.set(type_url)?.get(name)
}

/// Replaces the findings of a resource.
fn report(
    (type_url, name): ResourceKey,
    faults: Vec<(String, Fault)>,
    checks: &Checks,
    store: &mut Store,
) {
    let kind = FindingKind::NoEffect;
    let mut findings = Vec::new();
    for (path, fault) in faults {
        if checks.ignores_field(kind, &path) {
            continue;
        }
        let severity = if fault.admits_peers {
            Severity::Error
        } else {
            Severity::Warning
        };
        findings.push(Finding {
            key: FindingKey {
                nth: findings.len(),
                ..FindingKey::new(type_url.clone(), name.clone(), kind, fault.value)
            },
            severity,
            path,
            places: None,
            says: fault.says,
            remedy: Some(fault.remedy),
            is_duplicate_claim: false,
            policy: checks.policy_of(kind, severity),
        });
    }
    store.remove_of(&type_url, &name, kind);
    let mut advisories = Vec::new();
    for finding in findings {
        if checks.has_policy(kind) || finding.severity == Severity::Error {
            store.put(finding);
        } else {
            advisories.push(finding);
        }
    }
    store.set_advisories((type_url, name), advisories);
}
