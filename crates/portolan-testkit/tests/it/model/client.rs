//! A correct client and its resources.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::ENDPOINT;
use portolan_engine::Variant;

use crate::model::content::{Content, Contents, KINDS, Missing, Quality, TYPES};
use crate::model::message::{ModelRequest, ModelResponse};
use crate::model::ops::{Acceptance, Names};
use crate::model::subscription::Subscription;

#[derive(Debug)]
pub(crate) struct Client {
    variant: Variant,
    pub(crate) acceptance: Acceptance,
    types: [TypeState; TYPES],
}

#[derive(Debug, Default)]
struct TypeState {
    subscription: Subscription,
    /// Whether `*` is among the names.
    star: bool,
    /// Whether the client has had only a wildcard subscription since the start of the stream.
    always_wildcard: bool,
    nonce: String,
    /// The version that the client accepted last.
    version: String,
    /// Whether the client rejected a change that the version does not show.
    in_doubt: bool,
    resources: BTreeMap<usize, Content>,
    /// Names that the client has unsubscribed on this stream. A response with such a resource may still arrive when a
    /// wildcard subscription starts, and no response reports its removal.
    unsubscribed: BTreeSet<usize>,
    /// Whether a wildcard subscription has ended on this stream. Its endpoints may still arrive when the client subscribes to
    /// their names, and no response reports them as missing while a cluster refers to them.
    wildcard_ended: bool,
    /// The newest content of names whose change the client did not apply.
    not_applied: BTreeMap<usize, Option<Content>>,
    /// Responses that the client has read and not answered: nonce, version, and whether it rejects them.
    pending: Vec<(String, String, bool)>,
}

impl Client {
    pub(crate) fn new(variant: Variant) -> Self {
        Self {
            variant,
            acceptance: Acceptance::All,
            types: Default::default(),
        }
    }

    pub(crate) fn has_requested(&self, at: usize) -> bool {
        self.types[at].subscription.requested
    }

    /// Whether the client still has to answer a response.
    pub(crate) fn awaits(&self, nonce: u64) -> bool {
        let mut pending = self.types.iter().flat_map(|state| &state.pending);
        pending.any(|(pending, ..)| *pending == nonce.to_string())
    }

    /// Subscribes to exactly `names`, and ACKs the newest response. A `fresh` request has no nonce.
    pub(crate) fn subscribe(&mut self, at: usize, names: &Names, fresh: bool) -> ModelRequest {
        let state = &mut self.types[at];
        state.star = names.star;
        let mut request = state.repeat(at);
        request.names.clone_from(&names.numbers);
        if fresh {
            request.nonce = String::new();
        } else if let Some(newest) = state.pending.pop_if(|p| p.0 == request.nonce) {
            state.pending.clear();
            request.rejects = state.record_answer(newest);
        }
        state.update_subscription(|subscription| subscription.replace(&request));
        request
    }

    /// Subscribes to some names and unsubscribes from others, optionally with an ACK or NACK.
    pub(crate) fn change_subscription(
        &mut self,
        at: usize,
        sub: &Names,
        unsub: &Names,
        answer: bool,
    ) -> ModelRequest {
        let state = &mut self.types[at];
        let mut request = ModelRequest {
            at,
            names: sub.numbers.clone(),
            star: sub.star,
            unsub: unsub.numbers.clone(),
            unstar: unsub.star,
            ..ModelRequest::default()
        };
        if answer && !state.pending.is_empty() {
            let oldest = state.pending.remove(0);
            request.nonce.clone_from(&oldest.0);
            request.rejects = state.record_answer(oldest);
        }
        state.update_subscription(|subscription| subscription.change(&request));
        request
    }

    /// Answers one of the responses without an answer, in any order.
    pub(crate) fn answer(&mut self, at: usize, which: usize) -> Option<ModelRequest> {
        let state = &mut self.types[at];
        let which = which.checked_rem(state.pending.len())?;
        let pending = state.pending.remove(which);
        let mut request = self.repeat(at);
        request.nonce.clone_from(&pending.0);
        request.rejects = self.types[at].record_answer(pending);
        Some(request)
    }

    /// A request without changes.
    pub(crate) fn repeat(&self, at: usize) -> ModelRequest {
        match self.variant {
            Variant::Sotw => self.types[at].repeat(at),
            _ => ModelRequest {
                at,
                ..ModelRequest::default()
            },
        }
    }

    /// The first request on a new stream, to the same server or to another.
    pub(crate) fn resume(
        &mut self,
        at: usize,
        claims: bool,
        same_server: bool,
    ) -> Option<ModelRequest> {
        let kind = &KINDS[at];
        let state = &mut self.types[at];
        let before = std::mem::take(&mut state.subscription);
        state.pending.clear();
        state.unsubscribed.clear();
        state.wildcard_ended = false;
        state.nonce.clear();
        let subscribed = before.wildcard || !before.names.is_empty();
        let sotw = self.variant == Variant::Sotw;
        if !claims || !subscribed || (sotw && state.version.is_empty()) {
            state.clear();
        }
        if !subscribed {
            return None;
        }
        let names = before.names.iter().copied().collect::<Vec<_>>();
        state.star = before.wildcard && !(kind.legacy && names.is_empty());
        let mut request = ModelRequest {
            at,
            names,
            star: state.star,
            ..ModelRequest::default()
        };
        if sotw {
            // The version covers all resources only if the client received and applied all of them with it.
            let everything = before.is_pure_wildcard();
            let doubt = state.in_doubt && !same_server;
            if everything && (!state.always_wildcard || doubt) {
                state.version.clear();
            }
            request.version.clone_from(&state.version);
            state.subscription.replace(&request);
        } else {
            // The client knows these errors, which have no version.
            state.resources.retain(|_, c| !c.quality.is_error());
            request.claims = state.resources.iter().map(|(n, c)| (*n, *c)).collect();
            state.subscription.change(&request);
        }
        state.always_wildcard = state.subscription.is_pure_wildcard();
        Some(request)
    }

    pub(crate) fn read(&mut self, response: &ModelResponse) {
        let full_state = self.variant == Variant::Sotw && KINDS[response.at].full_state;
        let acceptance = self.acceptance;
        let state = &mut self.types[response.at];
        let is = |quality| response.resources.iter().any(|(_, c)| c.quality == quality);
        let applies = |number: usize, content: Option<Content>| {
            let good = content.is_none_or(|c| c.quality == Quality::Good || c.quality.is_error());
            good && !is(Quality::Garbled) && acceptance.applies(number)
        };
        let mut entries: BTreeMap<_, _> = response.entries().collect();
        if full_state {
            let removed = state.resources.keys().filter(|n| !entries.contains_key(*n));
            let removed: Vec<_> = removed.map(|n| (*n, None)).collect();
            entries.extend(removed);
        }
        for (number, content) in entries {
            match content {
                Some(_) if !state.subscription.covers_name(number) => continue,
                _ if !applies(number, content) => {
                    state.not_applied.insert(number, content);
                    continue;
                }
                Some(content) => drop(state.resources.insert(number, content)),
                None => drop(state.resources.remove(&number)),
            }
            state.not_applied.remove(&number);
        }
        let rejects = is(Quality::Bad) || is(Quality::Garbled) || acceptance != Acceptance::All;
        state.nonce = response.nonce.to_string();
        let pending = (state.nonce.clone(), response.version.clone(), rejects);
        state.pending.push(pending);
        state.in_doubt = rejects || (state.in_doubt && !full_state);
    }

    /// Whether the client has exactly the subscribed resources of `contents`.
    pub(crate) fn check(&self, contents: &Contents, size: usize) -> Result<(), String> {
        for at in (0..TYPES).filter(|at| self.has_requested(*at)) {
            let state = &self.types[at];
            for number in (0..size).filter(|n| state.subscription.covers_name(*n)) {
                let published = contents.get(&(at, number)).copied();
                let covered = published.filter(|c| state.subscription.covers(at, number, *c));
                let actual = state.resources.get(&number).copied();
                // A resource that was not found counts as removed (C-367).
                let actual = actual.filter(|c| c.quality != Quality::NotFound || covered.is_some());
                let exists = |c: &Content| c.quality != Quality::NotFound;
                let not_applied = state.not_applied.get(&number);
                let not_applied =
                    not_applied.map(|c| c.filter(exists)) == Some(covered.filter(exists));
                let is_late = state.wildcard_ended && KINDS[at].url == ENDPOINT;
                let removed =
                    covered.is_none() && (is_late || state.unsubscribed.contains(&number));
                let is_reported = covered.is_some() || self.sends_absence(at, published.is_some());
                if actual != covered && is_reported && !not_applied && !removed {
                    let url = &KINDS[at].url;
                    return Err(format!("{url} {number}: has {actual:?}, not {covered:?}"));
                }
            }
        }
        Ok(())
    }

    fn sends_absence(&self, at: usize, exists: bool) -> bool {
        match self.variant {
            Variant::Sotw => KINDS[at].full_state && !exists,
            _ => KINDS[at].missing != Missing::Unreported,
        }
    }
}

impl TypeState {
    fn repeat(&self, at: usize) -> ModelRequest {
        ModelRequest {
            at,
            names: self.subscription.names.iter().copied().collect(),
            star: self.star,
            nonce: self.nonce.clone(),
            version: self.version.clone(),
            ..ModelRequest::default()
        }
    }

    /// Records the answer to a response, and returns whether the client rejects it.
    fn record_answer(&mut self, (_, version, rejects): (String, String, bool)) -> bool {
        if !rejects {
            self.version = version;
        }
        rejects
    }

    /// Changes the subscription, and drops resources that are not subscribed any more.
    fn update_subscription(&mut self, change: impl FnOnce(&mut Subscription)) {
        let first = !self.subscription.requested;
        let before = self.subscription.names.clone();
        let had_wildcard = self.subscription.wildcard;
        change(&mut self.subscription);
        self.wildcard_ended |= had_wildcard && !self.subscription.wildcard;
        let subscription = &self.subscription;
        self.unsubscribed
            .extend(before.difference(&subscription.names));
        self.resources
            .retain(|number, _| subscription.covers_name(*number));
        self.not_applied
            .retain(|number, _| subscription.covers_name(*number));
        self.always_wildcard = subscription.is_pure_wildcard() && (first || self.always_wildcard);
    }

    fn clear(&mut self) {
        self.resources.clear();
        self.not_applied.clear();
        self.version.clear();
        self.in_doubt = false;
    }
}
