//! The names whose resources a client would lose, because the source has not looked them up.

use alloc::vec::Vec;

use portolan_core::{Name, ResourceSet, Snapshot, TypeUrl, View};

use crate::Event;
use crate::client::{Client, TypeState};

/// The number of names in an event. It is only for the log.
const MAX_EXAMPLES: usize = 8;

impl Client {
    /// Notes that a turn loads a publication, which has a result or a pending entry for each name so far.
    pub(super) fn note_load(&mut self, view: &dyn View) {
        for state in &mut self.types {
            state.has_lookups |= state.has_new_names && view.looks_up(state.url());
            state.has_new_names = false;
        }
    }

    /// Whether a type behind the `last` compared one has subscribed names that the source began to look up after the load. The turn
    /// would report them as missing.
    pub(super) fn has_unloaded_lookups(
        &self,
        last: Option<&(u16, TypeUrl)>,
        view: &dyn View,
    ) -> bool {
        let last = last.map(|(rank, url)| (*rank, url));
        self.types.iter().any(|state| {
            state.has_new_names && Some(state.place()) > last && view.looks_up(state.url())
        })
    }

    /// Reports the claimed resources that the client loses, or gets no updates of, because it has not subscribed to them. Must
    /// run before the first response of the type.
    pub(super) fn report_lost_claims(&mut self, at: usize, snapshot: &Snapshot, view: &dyn View) {
        let state = &mut self.types[at];
        if !state.may_lose_claims {
            return;
        }
        let Some(set) = snapshot.set(state.url()) else {
            return;
        };
        state.may_lose_claims = false;
        let is_looked_up = view.looks_up(state.url());
        let claimed = state.claims_to_check(set).into_iter();
        let lost = claimed.filter(|name| state.loses_claim(name, set, is_looked_up));
        let examples: Vec<_> = lost.take(MAX_EXAMPLES).cloned().collect();
        if !examples.is_empty() {
            let type_url = state.url().clone();
            self.events
                .push_back(Event::ClaimsWithoutSubscription { type_url, examples });
        }
    }
}

impl TypeState {
    /// A client that subscribes to the whole set can only lose the claims that the set lacks. A lookup of each claim would be a third
    /// of the cost of a reconnect.
    fn claims_to_check<'a>(&'a self, set: &'a ResourceSet) -> Vec<&'a Name> {
        if !self.subscription.covers_all(set) {
            return self.delivered.claimed_names().collect();
        }
        let mut names = Vec::new();
        for (name, claim) in self.delivered.unlike(set, &self.subscription) {
            if claim.is_some() {
                names.push(name);
            }
        }
        names
    }

    fn loses_claim(&self, name: &Name, set: &ResourceSet, is_looked_up: bool) -> bool {
        let subscription = &self.subscription;
        if subscription.names_name(name) {
            return false;
        }
        match set.entry(name) {
            Some(resource) => !subscription.covers(resource),
            // A wildcard gets the removal. That is right unless a lookup would have found the resource.
            None => is_looked_up || !subscription.is_wildcard(),
        }
    }
}
