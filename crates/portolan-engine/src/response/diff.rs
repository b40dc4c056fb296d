//! Finds the difference between the published resources and those that a client has.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use portolan_core::{Diff, Name, Resource, ResourceSet, Selection};

use crate::client::{ResponseNames, TypeState};
use crate::subscription::Subscription;

/// Subscriptions with at most this many names are compared name by name, unless the difference between the sets is known.
const FEW: usize = 16;

/// The changes that a client needs to have all subscribed resources of a set.
///
/// This is the only comparison: it serves requests and publications, SotW and delta. The callers add pending replies and NACKed resources.
#[derive(Debug)]
pub(super) enum Changes {
    /// A difference between two sets, which other streams need too.
    Shared(Arc<Diff>),
    /// A difference of this stream alone. Both lists are sorted.
    Own {
        upserts: Vec<Resource>,
        removals: Vec<Name>,
    },
}

impl Changes {
    pub(super) fn between(state: &TypeState, set: &ResourceSet) -> Self {
        let delivered = &state.delivered;
        let subscription = &state.subscription;
        let own = OwnChanges::new(state, set);
        let names = subscription.names();
        if delivered.is_at(set) {
            return own.finish();
        }
        if delivered.claims_anything() && delivered.base().is_none() {
            return own.by_claims();
        }
        // A glob matches many names. They are compared one by one only if there is no difference between sets to start from.
        let by_name = !subscription.is_wildcard()
            && (!subscription.has_globs() || delivered.base().is_none());
        // Each name costs two searches in a large set. The usual publication changes one of them, and its set has stored which.
        let is_diff_known = || {
            delivered
                .base()
                .is_some_and(|base| set.knows_diff_from(base))
        };
        if by_name && names.len() <= FEW && !is_diff_known() {
            return own.by_name();
        }
        let diff = delivered.diff_to(set);
        // The difference lists a resource that became pending as removed, but the client keeps it.
        let has_new_pending =
            set.has_pending() && diff.removals().iter().any(|name| set.is_pending(name));
        let has_exceptions = delivered.exceptions().next().is_some();
        let has_recovered_alias = set.has_aliases()
            && diff
                .removals()
                .iter()
                .any(|name| is_recovered_alias(state, set, name));
        // The shared difference is exact only if the client has exactly the old set, and each entry applies to it.
        let needs_own = has_exceptions || has_new_pending || has_recovered_alias;
        if !needs_own && covers_all(subscription, &diff) {
            return Self::Shared(diff);
        }
        // Both ways have the same result, so the shorter list is compared.
        let differing = diff.upserts().len() + diff.removals().len();
        if by_name && names.len() < differing {
            return own.by_name();
        }
        own.compare_all(diff.names().chain(delivered.exceptions()).collect())
    }

    pub(super) fn upserts(&self) -> &[Resource] {
        match self {
            Self::Shared(diff) => diff.upserts(),
            Self::Own { upserts, .. } => upserts,
        }
    }

    pub(super) fn removals(&self) -> &[Name] {
        match self {
            Self::Shared(diff) => diff.removals(),
            Self::Own { removals, .. } => removals,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.upserts().is_empty() && self.removals().is_empty()
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &Name> {
        self.upserts()
            .iter()
            .map(Resource::name)
            .chain(self.removals())
    }

    /// Whether the name was added or changed.
    pub(super) fn upserts_name(&self, name: &Name) -> bool {
        self.upserts()
            .binary_search_by(|r| r.name().cmp(name))
            .is_ok()
    }

    pub(super) fn response_names(&self) -> ResponseNames {
        match self {
            Self::Shared(diff) => ResponseNames::Diff(diff.clone()),
            Self::Own { .. } => {
                let mut names: Vec<_> = self.names().cloned().collect();
                names.sort_unstable();
                ResponseNames::Names(names)
            }
        }
    }

    /// The added and changed resources.
    pub(super) fn selection(&self) -> Selection {
        match self {
            Self::Shared(diff) => Selection::upserts(diff),
            Self::Own { upserts, .. } => Selection::of(upserts.iter().cloned()),
        }
    }
}

/// Whether the client is subscribed to all of a difference.
fn covers_all(subscription: &Subscription, diff: &Diff) -> bool {
    if diff.touches_others() {
        // Whether a removal is reported depends on the identifier that the client is subscribed to.
        return false;
    }
    if subscription.is_wildcard() && !diff.touches_on_demand() {
        return true;
    }
    let mut upserts = diff.upserts().iter();
    let mut removals = diff.removals().iter();
    upserts.all(|resource| subscription.names_resource(resource))
        && removals.all(|name| subscription.names_name(name))
}

/// Whether the retry of a failed lookup has found the name as an alias. The set no longer has the error, but a removal would report
/// that the alias does not exist. Envoy ignores the removal of an alias, and needs that of a former virtual host with this name.
fn is_recovered_alias(state: &TypeState, set: &ResourceSet, name: &Name) -> bool {
    state.has_lookups
        && !state.is_virtual_hosts()
        && state.delivered.holds_error(name)
        && state.subscription.resolve(set, name).next().is_some()
}

struct OwnChanges<'a> {
    state: &'a TypeState,
    set: &'a ResourceSet,
    upserts: Vec<Resource>,
    removals: Vec<Name>,
}

impl<'a> OwnChanges<'a> {
    fn new(state: &'a TypeState, set: &'a ResourceSet) -> Self {
        Self {
            state,
            set,
            upserts: Vec::new(),
            removals: Vec::new(),
        }
    }

    /// Compares the versions of a client that just reconnected.
    fn by_claims(mut self) -> Changes {
        let delivered = &self.state.delivered;
        let subscription = &self.state.subscription;
        for (name, claim) in delivered.unlike(self.set, subscription) {
            // This avoids a search among the claims for each name that a client invented.
            if claim.is_some() && subscription.is_wildcard() && self.set.held(name).is_none() {
                self.removals.push(name.clone());
            } else {
                self.compare(name);
            }
        }
        self.finish()
    }

    /// Compares the subscribed names.
    fn by_name(mut self) -> Changes {
        let delivered = &self.state.delivered;
        let subscription = &self.state.subscription;
        let names = subscription.names().iter();
        let by_identifier = subscription.matches_identifiers_of([self.set])
            || delivered.may_match_identifiers(subscription)
            || delivered.claims_anything();
        if !by_identifier {
            names.for_each(|name| self.compare(name));
            return self.finish();
        }
        let mut candidates: BTreeSet<_> = delivered.exceptions().collect();
        for name in names {
            candidates.insert(name);
            for set in delivered.base().into_iter().chain([self.set]) {
                candidates.extend(subscription.resolve(set, name).map(Resource::name));
            }
        }
        self.compare_all(candidates)
    }

    fn compare_all(mut self, names: BTreeSet<&Name>) -> Changes {
        names.into_iter().for_each(|name| self.compare(name));
        self.finish()
    }

    fn compare(&mut self, name: &Name) {
        let delivered = &self.state.delivered;
        let subscription = &self.state.subscription;
        match self.set.entry(name).filter(|r| subscription.covers(r)) {
            Some(resource) => {
                if !delivered.holds(resource, subscription) {
                    self.upserts.push(resource.clone());
                }
            }
            // The client keeps what it has until the lookup ends.
            None if self.set.is_pending(name) && !self.state.has_lost_alias(name, self.set) => {}
            None if self.is_claimed_alias(name)
                || is_recovered_alias(self.state, self.set, name) => {}
            None => {
                if delivered.holds_name(name, subscription) || self.is_removed_claim(name) {
                    self.removals.push(name.clone());
                }
            }
        }
    }

    /// Whether a claim that counts as a subscription is the alias of a resource. ztunnel claims the aliases that it has requested,
    /// and would forget one that is reported as removed.
    fn is_claimed_alias(&self, name: &Name) -> bool {
        let subscription = &self.state.subscription;
        subscription.has_claimed_names()
            && !subscription.is_wildcard()
            && self.state.delivered.claims(name)
            && subscription.resolve(self.set, name).next().is_some()
    }

    /// Whether the client claimed a removed resource without being subscribed to its name: it may be subscribed to an alias. The
    /// removal is reported only if the type has aliases.
    fn is_removed_claim(&self, name: &Name) -> bool {
        let has_aliases = self.state.is_virtual_hosts() || self.set.has_aliases();
        has_aliases
            && !self.set.contains(name)
            && self.state.delivered.claims(name)
            && !self.state.subscription.covers_name(name)
    }

    /// Leaves out the removals of claimed resources that a lookup may still find.
    fn keep_undecided_claims(&mut self) {
        // Envoy NACKs a virtual host that takes a domain from one that stays.
        let may_move_domain =
            self.state.is_virtual_hosts() && self.upserts.iter().any(Resource::is_resource);
        if self.removals.is_empty() || may_move_domain {
            return;
        }
        let undecided = self.state.undecided_claims(self.set);
        self.removals
            .retain(|name| undecided.binary_search(name).is_err());
    }

    fn finish(mut self) -> Changes {
        self.keep_undecided_claims();
        Changes::Own {
            upserts: self.upserts,
            removals: self.removals,
        }
    }
}
