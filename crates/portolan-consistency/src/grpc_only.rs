//! Tracks whether a group is *gRPC-only*: it has a gRPC listener, no other listener, and gets none from elsewhere.
//!
//! Envoy subscribes to all clusters, so one listener for Envoy puts all routes, clusters and endpoints under Envoy's rules. It also
//! subscribes to all listeners, so it then validates a part of each API listener.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_core::{Name, Reference, Resource, ResourceSet, Snapshot, TypeUrl};

use crate::Checks;
use crate::audience::{Audience, is_grpc_listener};
use crate::change::EntryChange;
use crate::schema::grpc_fields::without_unread;

/// The types that gRPC requests besides listeners. A resource of another type can only be meant for Envoy.
const BELOW_LISTENERS: &[TypeUrl] = &[ROUTE, CLUSTER, ENDPOINT];

/// A resource's first reference to each target. All targets can go missing at once, so a lookup must not scan them.
type ReferencesByTarget = BTreeMap<(TypeUrl, Name), Reference>;

#[derive(Debug, Default)]
pub(crate) struct GrpcOnly {
    grpc_listeners: usize,
    is_grpc_only: bool,
    /// Whether the group has no listener and gets none from elsewhere, so that nothing shows which clients read it.
    has_unknown_clients: bool,
    /// Whether a verdict has depended on `has_unknown_clients`.
    has_met_grpc_policy: bool,
    /// The resources whose current version has referred to a missing one. Those for gRPC have the references that it reads.
    with_missing: BTreeMap<(TypeUrl, Name), Option<ReferencesByTarget>>,
}

impl GrpcOnly {
    /// If the group becomes gRPC-only or stops being so, adds the unchanged resources that need a new verdict to `changes`.
    pub(crate) fn update(
        &mut self,
        mut changes: Vec<EntryChange>,
        next: &Snapshot,
        checks: &Checks,
    ) -> Vec<EntryChange> {
        for change in &changes {
            self.grpc_listeners += usize::from(change.new.as_ref().is_some_and(is_grpc_listener));
            self.grpc_listeners -= usize::from(change.old.as_ref().is_some_and(is_grpc_listener));
            if !self.with_missing.is_empty() {
                self.with_missing
                    .remove(&(change.type_url.clone(), change.name.clone()));
            }
        }
        let listeners = next.set(&LISTENER).map_or(0, ResourceSet::len);
        let has_other_listeners = listeners != self.grpc_listeners
            || checks.has_external(&LISTENER)
            || checks.has_further_listeners;
        let is_grpc_only = listeners > 0 && !has_other_listeners;
        let has_unknown_clients = listeners == 0 && !has_other_listeners;
        let changes_verdicts = is_grpc_only != self.is_grpc_only
            || (self.has_met_grpc_policy && has_unknown_clients != self.has_unknown_clients);
        self.is_grpc_only = is_grpc_only;
        self.has_unknown_clients = has_unknown_clients;
        if changes_verdicts {
            let outdated = self.outdated(&changes, next, checks);
            changes.extend(outdated);
        }
        changes
    }

    /// Notes a balancing policy that only gRPC accepts. Returns whether gRPC may be its only reader, as in a file of shared clusters.
    pub(crate) fn tolerates_grpc_policy(&mut self) -> bool {
        self.has_met_grpc_policy = true;
        self.has_unknown_clients
    }

    pub(crate) fn audience_of(&self, resource: &Resource) -> Audience {
        if *resource.type_url() == LISTENER {
            Audience::of_listener(resource)
        } else if self.is_grpc_only && BELOW_LISTENERS.contains(resource.type_url()) {
            Audience::Grpc
        } else {
            Audience::Envoy
        }
    }

    /// Like [`audience_of`](Self::audience_of), but includes an Envoy that only validates the resource and uses none of its references.
    pub(crate) fn strictest_audience_of(&self, resource: &Resource) -> Audience {
        match self.audience_of(resource) {
            Audience::GrpcClient if !self.is_grpc_only => Audience::EnvoyDecoder,
            audience => audience,
        }
    }

    /// The reference through which the referrer's audience needs a missing target. `None` if it reads no such field.
    ///
    /// The path of `missing` cannot decide that, because it is only the first of the references to this target.
    pub(crate) fn as_read(
        &mut self,
        referrer: &Resource,
        missing: &Reference,
        checks: &Checks,
    ) -> Option<Reference> {
        let audience = self.audience_of(referrer);
        let type_url = referrer.type_url();
        let key = (type_url.clone(), referrer.name().clone());
        let read = self.with_missing.entry(key).or_default();
        if audience == Audience::Envoy {
            return Some(missing.clone());
        }
        let target_of =
            |reference: &Reference| (reference.target().clone(), reference.name().clone());
        let read = read.get_or_insert_with(|| {
            let body = without_unread(audience, type_url.as_str(), &referrer.body());
            let facts = checks.references.facts(type_url, &body.into());
            let mut by_target = ReferencesByTarget::new();
            for reference in facts.references() {
                by_target
                    .entry(target_of(reference))
                    .or_insert_with(|| reference.clone());
            }
            by_target
        });
        read.get(&target_of(missing)).cloned()
    }

    /// A resource that is valid for Envoy and has all its targets has the same verdict for each audience.
    fn outdated(
        &self,
        changes: &[EntryChange],
        next: &Snapshot,
        checks: &Checks,
    ) -> Vec<EntryChange> {
        let mut keys = BTreeSet::from_iter(self.with_missing.keys().map(|(url, name)| (url, name)));
        if let Some((_, mark)) = &checks.schema {
            let resources_of = |url: &TypeUrl| next.set(url).into_iter().flat_map(|set| set.iter());
            let api_listeners = resources_of(&LISTENER)
                .filter(|listener| Audience::of_listener(listener) == Audience::GrpcClient);
            for resource in BELOW_LISTENERS
                .iter()
                .flat_map(resources_of)
                .chain(api_listeners)
            {
                if !resource.is_valid_for(mark.for_envoy) {
                    keys.insert((resource.type_url(), resource.name()));
                }
            }
        }
        for change in changes {
            keys.remove(&(&change.type_url, &change.name));
        }
        let resources = keys
            .into_iter()
            .filter_map(|(url, name)| next.set(url)?.get(name));
        resources.map(EntryChange::unchanged).collect()
    }
}
