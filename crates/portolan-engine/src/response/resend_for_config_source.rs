//! Re-sends resources that a client holds once per `ConfigSource` behind the first reference through a new one (C-439).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cell::LazyCell;

use portolan_core::well_known::{CLUSTER, ENDPOINT, ROUTE, SCOPED_ROUTE};
use portolan_core::{Name, Reference, Resource, Selection, SourceId, TypeUrl};

use super::Payload;
use crate::client::{Client, ConfigSourceResend, TypeState};

/// Most resources that wait for endpoints. Further ones are re-sent at once, which is too early for some clients.
const MAX_WAITING: usize = 1024;

impl TypeState {
    /// Whether the client has the resource, and does not wait for it again.
    fn was_sent(&self, name: &Name) -> bool {
        !self.replies.is_initial()
            && !self.has_reply_for(name)
            && self.subscription.covers_name(name)
            && self.delivered.holds_name(name, &self.subscription)
    }
}

impl Client {
    /// The resources to re-send because the new and changed resources of a response refer to them.
    ///
    /// Call this before the response is noted as delivered: it compares the response with the client's earlier resources.
    /// A complete first response is left to [`read_first_references`](Self::read_first_references) if possible.
    pub(super) fn new_config_source_resends(
        &mut self,
        at: usize,
        payload: &Payload,
        is_complete: bool,
    ) -> Vec<ConfigSourceResend> {
        let state = &self.types[at];
        let is_first = state.delivered.base().is_none() && state.delivered.is_empty();
        if is_first && is_complete && !self.has_per_source_type() {
            let unread = &mut self.config_source_resends.unread;
            if !unread.contains(state.url()) {
                unread.reserve_exact(1);
                unread.push(state.url().clone());
            }
            return Vec::new();
        }
        // The client may still be warming resources of the first response that this one replaces.
        if !state.in_flight.is_settled() {
            let unread = core::mem::take(&mut self.config_source_resends.unread);
            self.read_first_references(unread);
        }
        self.config_source_resends_of(at, payload.fresh.iter())
    }

    /// Whether the client requested a type that it holds once per `ConfigSource`.
    #[inline]
    pub(super) fn has_per_source_type(&self) -> bool {
        self.types
            .iter()
            .any(|state| state.resource_type.per_source())
    }

    /// Reads the first responses that can refer to a type per `ConfigSource`. Call it before the state of that type is created.
    pub(crate) fn read_first_references_to(&mut self, target: &TypeUrl) {
        // Nearly each client requests routes, and none of its many clusters and endpoints refers to them.
        let can_refer = |url: &mut TypeUrl| *target != ROUTE || ![CLUSTER, ENDPOINT].contains(url);
        let unread = &mut self.config_source_resends.unread;
        let types = Vec::from_iter(unread.extract_if(.., can_refer));
        self.read_first_references(types);
    }

    /// Reads the references in the first responses of these types.
    fn read_first_references(&mut self, types: Vec<TypeUrl>) {
        // No turn preceded these responses. In the last turn, their own references would look fetched.
        let last_turn = self.config_source_resends.last_turn.take();
        for url in types {
            let Some(at) = self.position(&url) else {
                continue;
            };
            let state = &self.types[at];
            let Some(set) = state.delivered.base() else {
                continue;
            };
            let mut resends =
                self.config_source_resends_of(at, state.subscription.select(set).iter());
            let child = state.resource_type.resent_child();
            if let Some(endpoints) = child.and_then(|url| self.state(url)) {
                // A resource follows the first endpoints of its clusters. If some were sent in the meantime, it is due at once.
                for resend in &mut resends {
                    if resend.endpoints.iter().any(|name| endpoints.was_sent(name)) {
                        resend.endpoints.clear();
                    }
                }
            }
            self.resend_for_config_sources(at, resends, &Selection::none());
        }
        self.config_source_resends.last_turn = last_turn;
    }

    fn config_source_resends_of<'a>(
        &self,
        at: usize,
        parents: impl Iterator<Item = &'a Resource>,
    ) -> Vec<ConfigSourceResend> {
        let config = &self.stream.config;
        if !config.resends() {
            return Vec::new();
        }
        let is_per_source = |url: &TypeUrl| {
            let mut types = config.types().iter();
            types.any(|known| known.per_source() && known.url() == url)
        };
        let endpoints = self.types[at].resource_type.resent_child();
        // Thousands of clusters may refer to one secret: each name and source is looked up once.
        // The value is `None` if no re-send is needed, and otherwise has the endpoints that it follows.
        let mut found = BTreeMap::new();
        let mut previous = None;
        for parent in parents {
            let references = parent.facts(config.references()).references();
            let awaited = LazyCell::new(|| {
                let is_awaited =
                    |to: &&Reference| Some(to.target()) == endpoints && !to.is_on_own_stream();
                Vec::from_iter(references.iter().filter(is_awaited).map(Reference::name))
            });
            for reference in self.possibly_unfetched(at, parent) {
                // Most references have the same type as the previous one.
                let target = reference.target();
                let same = previous.filter(|(url, _)| *url == target);
                let (_, per_source) =
                    *previous.insert(same.unwrap_or_else(|| (target, is_per_source(target))));
                let is_held = per_source && !reference.is_on_own_stream();
                let Some(source) = reference.source().filter(|_| is_held) else {
                    continue;
                };
                let key = (reference.target(), reference.name(), source);
                let resend = found.entry(key).or_insert_with(|| {
                    let is_new = !self.will_request_routes(reference)
                        && !self.has_fetched(at, parent, reference, source);
                    if is_new { Some(BTreeSet::new()) } else { None }
                });
                if let Some(endpoints) = resend {
                    endpoints.extend(awaited.iter().copied());
                }
            }
        }
        if found.is_empty() {
            return Vec::new();
        }
        let found = found.into_iter();
        let new = found.filter_map(|((type_url, name, source), endpoints)| {
            Some(ConfigSourceResend {
                type_url: type_url.clone(),
                name: name.clone(),
                source,
                endpoints: endpoints?.into_iter().cloned().collect(),
            })
        });
        new.collect()
    }

    /// The references of a resource, without some of those that the client [has fetched](Self::has_fetched) for its previous version.
    fn possibly_unfetched<'a>(&self, at: usize, parent: &'a Resource) -> &'a [Reference] {
        let reader = self.stream.config.references();
        let references = parent.facts(reader).references();
        // Endpoints have no reference and most clusters have one, which is not worth the lookups.
        if references.len() > 1
            && self.config_source_resends.waiting.is_empty()
            && let Some(former) = self.in_last_turn(at, parent)
            && self.is_applied(former)
        {
            return between_equal_ends(references, former.facts(reader).references());
        }
        references
    }

    /// Whether a reference names routes that are new to the client. They need no re-send, and so no search for other referrers.
    fn will_request_routes(&self, reference: &Reference) -> bool {
        let is_unsubscribed =
            |routes: &TypeState| !routes.subscription.covers_name(reference.name());
        *reference.target() == ROUTE && self.state(&ROUTE).is_some_and(is_unsubscribed)
    }

    fn in_last_turn(&self, at: usize, parent: &Resource) -> Option<&Resource> {
        let last_turn = self.config_source_resends.last_turn.as_ref()?;
        last_turn.set(self.types[at].url())?.get(parent.name())
    }

    /// Whether the client has fetched the name through the same source before, for a resource that it has. After a reconnect
    /// this is unknown until the first turn ends.
    fn has_fetched(
        &self,
        at: usize,
        parent: &Resource,
        reference: &Reference,
        source: SourceId,
    ) -> bool {
        let Some(last_turn) = &self.config_source_resends.last_turn else {
            return false;
        };
        let references = self.stream.config.references();
        let target = reference.target();
        let name = reference.name();
        // The last turn has the reference already, but its re-send still waits for endpoints.
        let resends = &self.config_source_resends;
        if resends.position(target, name, source).is_ok() {
            return false;
        }
        if let Some(former) = self.in_last_turn(at, parent) {
            let mut before = former.facts(references).references_named(target, name);
            if before.any(|old| old.source() == Some(source)) && self.is_applied(former) {
                return true;
            }
        }
        let mut others = last_turn.referrers_through(references, target, name, source);
        others.any(|other| self.is_applied(other.resource()))
    }

    /// Whether the client was sent the resource and did not NACK it.
    fn is_applied(&self, resource: &Resource) -> bool {
        self.state(resource.type_url()).is_some_and(|state| {
            state.delivered.holds(resource, &state.subscription)
                && !state.nacked.is_suspect(resource.name())
        })
    }

    /// Re-sends resources behind a response with these resources, or later, behind the endpoints that they wait for.
    pub(super) fn resend_for_config_sources(
        &mut self,
        at: usize,
        resends: Vec<ConfigSourceResend>,
        sent: &Selection,
    ) {
        if !self.config_source_resends.waiting.is_empty() && self.is_endpoints(at) {
            let is_due = |resend: &ConfigSourceResend| {
                // Either list can be long, so the shorter one is read.
                if resend.endpoints.len() < sent.len() {
                    return resend.endpoints.iter().any(|name| sent.get(name).is_some());
                }
                let mut sent = sent.iter();
                sent.any(|resource| resend.endpoints.contains(resource.name()))
            };
            let waiting = core::mem::take(&mut self.config_source_resends.waiting);
            let (due, waiting) = waiting.into_iter().partition::<Vec<_>, _>(is_due);
            self.config_source_resends.waiting = waiting;
            due.into_iter().for_each(|due| self.resend_source(at, due));
        }
        let has_scopes = *self.types[at].url() == SCOPED_ROUTE && !sent.is_empty();
        if has_scopes && core::mem::take(&mut self.config_source_resends.routes_follow_scopes) {
            self.resend_routes_of_scopes(at, sent);
        }
        for resend in resends {
            if resend.endpoints.is_empty() {
                self.resend_source(at, resend);
                continue;
            }
            let state = &mut self.config_source_resends;
            match state.position(&resend.type_url, &resend.name, resend.source) {
                Ok(position) => state.waiting[position].endpoints.extend(resend.endpoints),
                Err(_) if state.waiting.len() >= MAX_WAITING => self.resend_source(at, resend),
                Err(position) => state.waiting.insert(position, resend),
            }
        }
    }

    /// Envoy fetches the routes of these scopes anew, through a `ConfigSource` of their listener. That one may have changed too.
    fn resend_routes_of_scopes(&mut self, at: usize, scopes: &Selection) {
        for scope in scopes.iter() {
            let facts = scope.facts(self.stream.config.references());
            for name in facts.references_to(&ROUTE) {
                self.resend_child(at, &ROUTE, name);
            }
        }
    }

    /// Whether other resources are only used after those of this type have arrived.
    fn is_endpoints(&self, at: usize) -> bool {
        let url = self.types[at].url();
        let mut types = self.types.iter();
        types.any(|state| state.resource_type.resent_child() == Some(url))
    }

    fn resend_source(&mut self, at: usize, resend: ConfigSourceResend) {
        self.config_source_resends.routes_follow_scopes |= resend.type_url == SCOPED_ROUTE;
        self.resend_child(at, &resend.type_url, &resend.name);
    }

    fn resend_child(&mut self, at: usize, type_url: &TypeUrl, name: &Name) {
        let Some(child) = self.position(type_url) else {
            return self.early_replies.add(type_url, name);
        };
        self.types[child].resend(name);
        // The turn may have passed the child already.
        self.needs_turn |= child <= at && !self.types[child].replies.is_empty();
    }
}

/// The part of `new` without the start and the end that `old` has too. Two versions usually differ in one place.
fn between_equal_ends<'a>(new: &'a [Reference], old: &[Reference]) -> &'a [Reference] {
    if core::ptr::eq(new, old) {
        return &[];
    }
    let is_same = |(new, old): &(&Reference, &Reference)| {
        // Long lists share their texts.
        let has_same_name =
            core::ptr::eq(new.name().as_str(), old.name().as_str()) || new.name() == old.name();
        has_same_name && new.target() == old.target() && new.source() == old.source()
    };
    let rest = &new[new.iter().zip(old).take_while(is_same).count()..];
    let from_end = rest.iter().rev().zip(old.iter().rev());
    &rest[..rest.len() - from_end.take_while(is_same).count()]
}

#[cfg(test)]
mod tests {
    use portolan_core::well_known::{EXTENSION_CONFIG, SECRET};

    use super::*;

    #[test]
    fn skipping_the_equal_ends_misses_no_new_name_type_or_source() {
        for seed in 0..1000 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let [old, new] = [rng.u8(..5), rng.u8(..5)].map(|len| {
                Vec::from_iter((0..len).map(|_| {
                    let url = if rng.bool() { SECRET } else { EXTENSION_CONFIG };
                    let name = if rng.bool() { "a" } else { "b" };
                    Reference::new(url, name, "").with_source(SourceId::of(&[rng.u8(..2)]))
                }))
            });
            let is_new = |reference: &&Reference| !old.contains(reference);
            let found = between_equal_ends(&new, &old).iter().filter(is_new);
            assert!(found.eq(new.iter().filter(is_new)), "seed {seed}");
        }
    }
}
