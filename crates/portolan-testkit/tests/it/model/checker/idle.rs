//! Checks that no response is missing when the session has nothing to send.

use std::time::Duration;

use portolan_engine::Variant;

use super::type_state::{ClientState, Required, TypeState};
use super::{Checker, NEXT_TYPE, UNREAD, Unacked};
use crate::model::content::{Contents, KINDS, Missing, TYPES, is_referenced, of_type};

impl Checker {
    /// Records that `contents` are published as this generation, in place of `before`.
    pub(crate) fn published(
        &mut self,
        before: Option<&Contents>,
        generation: u64,
        contents: &Contents,
    ) {
        for at in 0..TYPES {
            // The session may still use the previous publication, and find that a name needs no response.
            let needless = before.into_iter();
            let needless = needless.flat_map(|before| self.needless(at, before));
            let needless: Vec<_> = needless.collect();
            let sends_removals = self.sends_removals(at);
            let ty = &mut self.types[at];
            // A server forgets a NACK when the subscription does not cover the resource any more: under a wildcard, removed names
            // would have no limit.
            let subscription = &ty.subscription;
            ty.suspects.rejoin(|n| match contents.get(&(at, n)) {
                Some(content) => !subscription.covers(at, n, *content),
                None => !subscription.names.contains(&n),
            });
            ty.required.retain(|number, _| !needless.contains(number));
            // If it does not, these names get a response.
            ty.allowed.extend(needless);
            // If a removal is not reported, the client gets the resource again when it returns.
            ty.record_silent_removals(at, (generation, contents), sends_removals);
        }
    }

    /// Names that would need no response if this were published.
    fn needless(&self, at: usize, contents: &Contents) -> Vec<usize> {
        let required = self.types[at].required.iter();
        let needless = required.filter(|(n, why)| self.needs_no_answer(at, **n, **why, contents));
        needless.map(|(number, _)| *number).collect()
    }

    /// The session has nothing to send now.
    pub(crate) fn check_idle(
        &mut self,
        now: Duration,
        generation: u64,
        contents: &Contents,
    ) -> Result<(), String> {
        let mut waits = false;
        let mut complete = true;
        for at in (0..TYPES)
            .filter(|at| self.types[*at].subscription.requested)
            .collect::<Vec<_>>()
        {
            let ty = &self.types[at];
            let is_upsert = |number: &usize| contents.contains_key(&(at, *number));
            let passes = ty.last_removed && ty.changed(at, contents).iter().any(is_upsert);
            let unread = (ty.last_changed.filter(|_| !passes))
                .is_some_and(|(nonce, sent)| self.read < nonce && now < sent + UNREAD);
            let waits_for_type = waits && !KINDS[at].independent;
            self.delay_suspects(at, contents, waits_for_type, unread);
            self.check_required(at, contents)?;
            let changed = self.unsent(at, contents);
            complete &= !self.types[at].suspects.any_due();
            let sends_removals = self.sends_removals(at);
            let ty = &mut self.types[at];
            ty.record_silent_removals(at, (generation, contents), sends_removals);
            ty.allowed.clear();
            ty.all_allowed = false;
            ty.begins = false;
            ty.required.clear();
            ty.response_required = false;
            ty.had_resources = false;
            ty.claimed = None;
            ty.batches.iter_mut().for_each(|b| b.released = false);
            ty.unacked = Unacked::default();
            let Some(number) = changed else {
                continue;
            };
            let independent = KINDS[at].independent;
            if !unread && (independent || !waits) {
                let url = &KINDS[at].url;
                return Err(format!("{url} {number} changed, but is not sent"));
            }
            waits |= !independent;
            complete = false;
        }
        self.publications.clear();
        let opened = *self.opened.get_or_insert(now);
        let may_request_more = self.rules.aggregated && self.read == 0 && now < opened + NEXT_TYPE;
        self.check_settled(complete && !may_request_more, generation, contents)
    }

    /// Suspects wait for changes of types before them, and in SotW until the client has answered earlier responses.
    fn delay_suspects(
        &mut self,
        at: usize,
        contents: &Contents,
        waits_for_type: bool,
        unread: bool,
    ) {
        let sends_removals = self.sends_removals(at);
        let ty = &mut self.types[at];
        let awaits_answer = self.rules.variant == Variant::Sotw && !ty.in_flight.is_empty();
        if !awaits_answer && !waits_for_type {
            // Removed resources of such types are not reported.
            ty.suspects.retain(|number, is_due| {
                !is_due || sends_removals || contents.contains_key(&(at, number))
            });
            return;
        }
        let mut changed = ty.changed(at, contents);
        changed.retain(|_| !unread && !waits_for_type);
        let requested: Vec<_> = ty.required.keys().copied().collect();
        for number in changed.into_iter().chain(requested) {
            ty.suspects.set_due(at, number, contents);
        }
        ty.require_suspects(at, contents);
        let suspects = &ty.suspects;
        ty.required.retain(|number, _| !suspects.is_due(*number));
    }

    /// A name whose published content was not sent to the client.
    fn unsent(&self, at: usize, contents: &Contents) -> Option<usize> {
        let changed = self.types[at].changed(at, contents);
        let suspects = &self.types[at].suspects;
        let waits = |number: &usize| suspects.is_due(*number);
        changed.into_iter().filter(|n| !waits(n)).find(|number| {
            contents
                .get(&(at, *number))
                .is_some_and(|content| self.types[at].subscription.covers(at, *number, *content))
                || self.sends_removals(at)
        })
    }

    /// Responses to requests are never delayed.
    fn check_required(&self, at: usize, contents: &Contents) -> Result<(), String> {
        let (ty, url) = (&self.types[at], &KINDS[at].url);
        let has_it = ty.claims_all(at, contents);
        if ty.response_required && !has_it {
            return Err(format!("{url}: a request is not answered"));
        }
        for (number, why) in &ty.required {
            let is_missing = !contents.contains_key(&(at, *number));
            if is_missing && !self.sends_removals(at) && ty.suspects.has(*number) {
                // The resource was removed before it was sent apart from others.
                continue;
            }
            let used = self.publications.iter().map(|publication| &**publication);
            let mut used = used.chain([contents]);
            if !used.any(|seen| self.needs_no_answer(at, *number, *why, seen)) {
                return Err(format!("{url} {number} is not answered: {why:?}"));
            }
        }
        Ok(())
    }

    fn needs_no_answer(
        &self,
        at: usize,
        number: usize,
        why: Required,
        contents: &Contents,
    ) -> bool {
        let exists = contents.get(&(at, number)).copied();
        match (why, exists) {
            (Required::Unsubscribed, _) => false,
            (Required::Initial, Some(content)) => {
                self.types[at].states.get(&number) == Some(&ClientState::Has(content))
            }
            (Required::Resent, Some(content)) => content.quality.is_error(),
            (_, Some(_)) => false,
            (Required::Resent, None) => true,
            (Required::Requested | Required::Initial, None) => match KINDS[at].missing {
                _ if self.rules.variant == Variant::Sotw => true,
                Missing::Unreported => true,
                Missing::RemovedUnlessReferenced => is_referenced(contents, number),
                Missing::Removed | Missing::NoBody => false,
            },
        }
    }

    /// When all responses are sent and answered, the session must have reported that.
    fn check_settled(
        &self,
        complete: bool,
        generation: u64,
        contents: &Contents,
    ) -> Result<(), String> {
        let answered = self.types.iter().all(|ty| ty.in_flight.is_empty());
        if !complete || !answered || self.types.iter().all(|ty| !ty.subscription.requested) {
            return Ok(());
        }
        let rejecting = (0..TYPES).any(|at| self.types[at].is_rejected(at, contents));
        match self.settled == Some((generation, rejecting)) {
            true => Ok(()),
            false => Err(format!(
                "settled as {:?}, not {generation} {rejecting}",
                self.settled
            )),
        }
    }
}

impl TypeState {
    /// Some resources still exist, but are not included in the subscription any more, such as errors in a wildcard
    /// subscription. Their removal is not reported. Neither is that of an error which already reported it, in types
    /// that report other removals.
    fn record_silent_removals(
        &mut self,
        at: usize,
        (generation, contents): (u64, &Contents),
        sends_removals: bool,
    ) {
        let subscription = &self.subscription;
        let is_covered = |n: usize| {
            let content = contents.get(&(at, n));
            content.is_some_and(|content| subscription.covers(at, n, *content))
        };
        let is_silent = |state: &ClientState| match state {
            ClientState::Has(_) => !sends_removals || state.is_absent(),
            _ => !sends_removals,
        };
        let unsent = self.states.iter().filter(|(_, state)| is_silent(state));
        let unsent = unsent.map(|(number, _)| *number);
        for number in unsent.filter(|n| !is_covered(*n)) {
            self.silently_removed.entry(number).or_insert(generation);
        }
    }

    /// Whether the client has rejected a resource that it still needs.
    fn is_rejected(&self, at: usize, contents: &Contents) -> bool {
        let mut published =
            of_type(contents, at).filter(|(n, c)| self.subscription.covers(at, *n, *c));
        published.any(|(number, _)| self.is_suspect(number))
    }
}
