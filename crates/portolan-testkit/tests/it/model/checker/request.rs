//! The consequences of a request.

use portolan_engine::Variant;

use super::type_state::{ClientState, Required, Touched};
use super::{Checker, REMEMBERED, RequestEvent, Versions};
use crate::model::content::{CDS, EDS, KINDS};
use crate::model::message::ModelRequest;
use crate::model::subscription::Subscription;

impl Checker {
    /// Applies a request, and returns the events that the session has to report. Only the session knows which responses
    /// are parts of one split response, and therefore whether a NACK is stale.
    pub(crate) fn request(
        &mut self,
        request: &ModelRequest,
        versions: &Versions,
        stale_nack: Option<bool>,
    ) -> Vec<RequestEvent> {
        let mut events = Vec::new();
        self.stale_nack = stale_nack.filter(|_| !self.rules.unsplit);
        let before = self.types[request.at].subscription.clone();
        if !before.requested {
            self.opened = None;
        }
        match self.rules.variant {
            Variant::Sotw => self.sotw(request, &before, versions, &mut events),
            _ => self.delta(request, &before, &mut events),
        }
        let at = request.at;
        let subscription = &self.types[at].subscription;
        let added: Vec<_> = subscription
            .names
            .difference(&before.names)
            .copied()
            .collect();
        let removed: Vec<_> = before
            .names
            .difference(&subscription.names)
            .copied()
            .collect();
        if at == EDS {
            let children = self.types[CDS].children.iter();
            let requested = children.filter(|(child, _)| added.contains(child));
            let read = requested.map(|(_, nonce)| *nonce).max();
            self.read_at_most = self.read_at_most.max(read.unwrap_or(0));
        } else if let Some(parent) = parent(at).filter(|_| added.contains(&0)) {
            let read = self.types[parent].newest_references;
            self.read_at_most = self.read_at_most.max(read);
        }
        let wildcard = subscription.wildcard;
        if before.wildcard != wildcard || !added.is_empty() || !removed.is_empty() {
            events.push(RequestEvent::SubscriptionChanged {
                at,
                added,
                removed,
                wildcard,
            });
        }
        events
    }

    fn sotw(
        &mut self,
        request: &ModelRequest,
        before: &Subscription,
        versions: &Versions,
        events: &mut Vec<RequestEvent>,
    ) {
        let at = request.at;
        let answered = self.types[at].newest.is_some();
        let fresh = !before.requested || (request.nonce.is_empty() && answered);
        if !fresh && !request.nonce.is_empty() {
            events.extend(self.acknowledge_through(request));
        }
        let ty = &mut self.types[at];
        ty.subscription.replace(request);
        let names = ty.subscription.names.clone();
        let new: Vec<_> = names.difference(&before.names).copied().collect();
        let is_new_wildcard = ty.subscription.wildcard && !before.wildcard;
        ty.prune(at);
        if fresh {
            let had = ty
                .states
                .values()
                .any(|state| *state != ClientState::Removed);
            ty.states.clear();
            ty.required.clear();
            ty.answer_all(names.iter().copied());
            // An empty response of a partial type would contain no information.
            ty.had_resources |= had || !request.version.is_empty();
            let had_resources = ty.had_resources && !names.is_empty();
            ty.response_required =
                KINDS[at].full_state && (ty.subscription.wildcard || had_resources);
            let trusted =
                ty.unacked.is_empty() || ty.unacked.version.as_ref() == Some(&request.version);
            let trusts_versions =
                !before.requested && trusted && ty.subscription.is_pure_wildcard();
            let claimed = versions.get(&(at, request.version.clone()));
            ty.claimed = claimed.filter(|_| trusts_versions).cloned();
            let claims = ty.claimed.iter().flatten();
            ty.states = claims.map(|(n, c)| (*n, ClientState::Has(*c))).collect();
            ty.prune(at);
            return;
        }
        ty.response_required &= ty.subscription.wildcard || (!before.wildcard && !names.is_empty());
        if is_new_wildcard || before.wildcard != ty.subscription.wildcard || !new.is_empty() {
            ty.claimed = None;
        }
        let subscription = &ty.subscription;
        ty.required.retain(|number, _| {
            let is_unsubscribed = before.names.contains(number) && !names.contains(number);
            subscription.covers_name(*number) && !is_unsubscribed
        });
        for number in new {
            ty.required.insert(number, Required::Requested);
            ty.allowed.insert(number);
            if !before.wildcard {
                ty.states.remove(&number);
            }
        }
        if is_new_wildcard {
            ty.response_required = KINDS[at].full_state;
            ty.allow_all();
        }
    }

    fn delta(
        &mut self,
        request: &ModelRequest,
        before: &Subscription,
        events: &mut Vec<RequestEvent>,
    ) {
        let at = request.at;
        if before.requested && !request.nonce.is_empty() {
            events.extend(self.acknowledge_one(request));
        }
        let ty = &mut self.types[at];
        ty.subscription.change(request);
        ty.prune(at);
        if !before.requested {
            self.first_delta(request);
            return;
        }
        let requested = request.names.iter().filter(|n| !request.unsub.contains(n));
        for number in requested {
            ty.required.insert(*number, Required::Requested);
            ty.allowed.insert(*number);
            if !before.wildcard && !before.names.contains(number) {
                ty.states.remove(number);
            }
        }
        if !ty.subscription.wildcard {
            // Endpoints of a wildcard subscription need not be sent again.
            let names = &ty.subscription.names;
            ty.required
                .retain(|n, why| *why != Required::Unsubscribed && names.contains(n));
            ty.response_required = false;
        }
        for number in before.names.difference(&ty.subscription.names) {
            if ty.subscription.wildcard {
                ty.required.insert(*number, Required::Unsubscribed);
                ty.allowed.insert(*number);
            } else {
                ty.required.remove(number);
                ty.allowed.remove(number);
            }
        }
        if request.star && !request.unstar {
            ty.response_required = true;
            ty.allow_all();
        }
    }

    fn first_delta(&mut self, request: &ModelRequest) {
        let at = request.at;
        // Endpoints that are requested before their clusters belong to warming clusters.
        let is_warming =
            at == EDS && !(self.rules.aggregated && self.types[CDS].subscription.requested);
        let children = std::mem::take(&mut self.types[CDS].children);
        let ty = &mut self.types[at];
        let forgotten = ty.unacked.names.union(&ty.unacked.more).count() > REMEMBERED;
        let covered = |n: &usize| ty.subscription.covers_name(*n);
        let claims: Vec<_> = request.claims.iter().filter(|(n, _)| covered(n)).collect();
        let names = ty.subscription.names.clone();
        let trusts_versions = !claims.is_empty() && !is_warming && !forgotten;
        for (number, content) in claims {
            let is_uncertain = ty.unacked.names.contains(number)
                || ty.unacked.more.contains(number)
                || !ty.subscription.covers(at, *number, *content);
            let is_newest = ty.unacked.newest.get(number) == Some(content);
            let covered = ty.subscription.covers(at, *number, *content);
            let state = match (is_uncertain && !(is_newest && covered)) || !trusts_versions {
                true => ClientState::Unknown,
                false => ClientState::Has(*content),
            };
            if is_uncertain {
                // The server need not remember versions.
                ty.allowed.insert(*number);
            }
            ty.states.insert(*number, state);
        }
        ty.begins = true;
        if trusts_versions {
            let initial = names.iter().map(|number| (*number, Required::Initial));
            ty.required.extend(initial);
        } else {
            ty.answer_all(names.iter().copied());
        }
        ty.response_required = ty.subscription.wildcard;
        if at == EDS {
            ty.all_allowed |= children.len() > REMEMBERED;
            for (child, _) in children
                .iter()
                .filter(|(n, _)| ty.subscription.covers_name(*n))
            {
                ty.required.insert(*child, Required::Resent);
                ty.allowed.insert(*child);
            }
        }
        self.types[CDS].children = children;
    }

    /// An ACK or NACK in SotW also answers all older responses.
    fn acknowledge_through(&mut self, request: &ModelRequest) -> Option<RequestEvent> {
        let (at, nonce) = (request.at, request.nonce.parse::<u64>().ok());
        let ty = &mut self.types[at];
        let stale = nonce.is_none() || nonce != ty.newest;
        let found = ty.in_flight.iter().position(|s| Some(s.nonce) == nonce);
        let Some(found) = found else {
            return stale.then_some(RequestEvent::Stale(at));
        };
        let all: Vec<_> = ty.in_flight.drain(..=found).collect();
        // A NACK of a response with all resources applies to all changes since the last ACK.
        let whole = KINDS[at].full_state && request.rejects;
        let rejected = all.iter().filter(|sent| whole || Some(sent.nonce) == nonce);
        let mut touched: Touched = rejected.flat_map(|sent| sent.touched.clone()).collect();
        let answered = all.last()?;
        self.read = self.read.max(answered.nonce);
        let through = answered.nonce;
        if !request.rejects {
            ty.suspects.ack(|nonce| nonce <= through);
            return Some(RequestEvent::Acked(at, answered.nonce));
        }
        let stale = self.stale_nack.unwrap_or(stale);
        if KINDS[at].stops {
            ty.suspects.ack(|nonce| nonce < through);
            let count = touched.len();
            touched.retain(|number, _| ty.last_response.get(number) == Some(&through));
            ty.isolate(&touched, count);
        } else if !stale {
            ty.reject(touched, self.rules.max_unacked);
        } else if let Some(next) = ty.in_flight.front_mut().filter(|_| whole) {
            next.touched.extend(touched);
        }
        Some(RequestEvent::Nacked {
            at,
            nonce: answered.nonce,
            stale,
        })
    }

    /// An ACK or NACK in delta answers exactly one response.
    fn acknowledge_one(&mut self, request: &ModelRequest) -> Option<RequestEvent> {
        let (at, nonce) = (request.at, request.nonce.parse::<u64>().ok());
        let ty = &mut self.types[at];
        let stale = nonce.is_none() || nonce != ty.newest;
        let mut awaited = ty.in_flight.iter_mut().filter(|sent| !sent.acked);
        let Some(sent) = awaited.find(|sent| Some(sent.nonce) == nonce) else {
            return stale.then_some(RequestEvent::Stale(at));
        };
        let stale = self.stale_nack.unwrap_or(stale);
        let nonce = sent.nonce;
        sent.acked = true;
        self.read = self.read.max(nonce);
        if !request.rejects {
            ty.suspects.ack(|sent| sent == nonce);
        } else {
            let mut touched = std::mem::take(&mut sent.touched);
            let count = touched.len();
            touched.retain(|number, _| ty.last_response.get(number) == Some(&nonce));
            if KINDS[at].stops {
                ty.isolate(&touched, count);
            } else {
                if touched.len() < count {
                    ty.require_rest(&touched);
                }
                ty.reject(touched, self.rules.max_unacked);
            }
        }
        ty.drop_acked();
        Some(match request.rejects {
            true => RequestEvent::Nacked { at, nonce, stale },
            false => RequestEvent::Acked(at, nonce),
        })
    }
}

/// The type whose resources all refer to the first resource of this type.
fn parent(at: usize) -> Option<usize> {
    match at {
        CDS => Some(4),
        4 => Some(3),
        _ => None,
    }
}
