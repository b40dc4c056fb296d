//! Checks the reason of a response.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_engine::Variant;

use super::type_state::{Batch, ClientState, Required, Sent, Touched, TypeState};
use super::{AFTER_TIMEOUT, Checker, Last, UNREAD};
use crate::model::content::{
    CDS, Content, Contents, EDS, KINDS, Missing, Quality, RDS, assignment, of_type,
};
use crate::model::message::ModelResponse;

impl Checker {
    pub(crate) fn response(
        &mut self,
        response: &ModelResponse,
        generation: u64,
        contents: &Arc<Contents>,
    ) -> Result<(), String> {
        let at = response.at;
        self.publications.push(Arc::clone(contents));
        if response.nonce <= std::mem::replace(&mut self.newest, response.nonce) {
            return Err("the nonce does not grow (C-090)".to_owned());
        }
        if !self.types[at].subscription.requested {
            return Err("the type was not requested (C-012)".to_owned());
        }
        if response.version.is_empty() {
            return Err("the response has no version (C-092)".to_owned());
        }
        let entries: Touched = response.entries().collect();
        if entries.len() < response.entries().count() {
            return Err("a name is twice in the response (C-374, C-375)".to_owned());
        }
        self.types[at].forget_uncovered_suspects(at, contents);
        self.check_pace(response, generation, contents)?;
        if response
            .resources
            .iter()
            .any(|(_, c)| !c.quality.is_error())
        {
            self.types[at].newest_references = response.nonce;
        }
        let full_state = self.rules.variant == Variant::Sotw && KINDS[at].full_state;
        let changed = self.types[at].changed(at, contents);
        let (fresh, touched) = match full_state {
            true => self.check_full_state(response, &changed, contents)?,
            false => self.check_partial(response, &entries, &changed, (generation, contents))?,
        };
        self.count_repairs(at, &entries, &changed);
        if !self.rules.unsplit {
            self.types[at].release(&changed);
        }
        if response.changed {
            // Changed suspects follow this response, whatever the client answers in between.
            let suspects = &mut self.types[at].suspects;
            changed
                .iter()
                .for_each(|number| suspects.set_due(at, *number, contents));
        }
        self.record(response, (generation, contents), touched, full_state);
        if at == CDS {
            self.require_endpoints(response.nonce, &fresh);
            if !self.rules.unsplit {
                // The client may unsubscribe from clusters in later parts.
                let clusters = of_type(contents, CDS).filter(|(n, _)| changed.contains(n));
                let endpoints = clusters.filter_map(|(n, content)| assignment(n, content));
                self.types[EDS].allowed.extend(endpoints);
            }
        }
        self.last = Some(Last { at, generation });
        Ok(())
    }

    /// Counts the arrivals of the routes' cluster, and the routes that follow them. Must run before the response is recorded.
    fn count_repairs(&mut self, at: usize, entries: &Touched, changed: &BTreeSet<usize>) {
        let ty = &mut self.types[at];
        for (number, content) in entries {
            if ty.may_repair(*number) && !ty.allows(*number, *content) && !changed.contains(number)
            {
                *ty.repairs.entry(*number).or_default() += 1;
            }
        }
        let was_sent = ty.last_response.contains_key(&0)
            && matches!(ty.states.get(&0), Some(ClientState::Has(_)));
        if at == CDS
            && self.rules.aggregated
            && !was_sent
            && matches!(entries.get(&0), Some(Some(_)))
        {
            self.types[RDS].new_clusters += 1;
        }
    }

    /// A change waits until the client has read the previous one, unless that only removed resources. Only a third removal
    /// in a row waits for removals.
    fn check_pace(
        &mut self,
        response: &ModelResponse,
        generation: u64,
        contents: &Contents,
    ) -> Result<(), String> {
        if !response.changed {
            return Ok(());
        }
        let read = self.read.max(self.read_at_most);
        let only_removes = self.only_removes(response, contents);
        let ty = &self.types[response.at];
        let last = ty.last_changed.filter(|_| only_removes || !ty.last_removed);
        let timed_out = self.types[response.at].unread;
        let wait = match timed_out.is_some_and(|nonce| self.read < nonce) {
            true => UNREAD / AFTER_TIMEOUT,
            false => UNREAD,
        };
        let unread = last.filter(|(nonce, _)| self.read < *nonce);
        let waits = unread.is_some_and(|(nonce, at)| read < nonce && response.time < at + wait);
        // Suspects are sent one after the other, together with their changes.
        let suspects = &self.types[response.at].suspects;
        let apart = response.resources.iter().all(|(n, _)| suspects.has(*n));
        let part = !self.rules.unsplit
            && self
                .last
                .as_ref()
                .is_some_and(|last| last.at == response.at)
            && self
                .last
                .as_ref()
                .is_some_and(|last| last.generation == generation);
        let ty = &mut self.types[response.at];
        ty.unread = unread.map(|(nonce, _)| nonce).or(ty.unread);
        ty.removed = only_removes && !ty.removed;
        if !ty.removed {
            ty.last_changed = Some((response.nonce, response.time));
            ty.last_removed = only_removes && (!part || ty.last_removed);
        }
        match waits && !part && !apart {
            true => Err("the client has not read the previous change".to_owned()),
            false => Ok(()),
        }
    }

    fn only_removes(&self, response: &ModelResponse, contents: &Contents) -> bool {
        if self.rules.variant != Variant::Sotw {
            return response.resources.is_empty();
        }
        let ty = &self.types[response.at];
        let changed = ty.changed(response.at, contents);
        let is_new = |number: &usize| changed.contains(number) || ty.is_suspect(*number);
        KINDS[response.at].full_state
            && !response.resources.iter().any(|(number, _)| is_new(number))
    }

    fn check_full_state(
        &self,
        response: &ModelResponse,
        changed: &BTreeSet<usize>,
        contents: &Contents,
    ) -> Result<(Vec<(usize, Content)>, Touched), String> {
        let at = response.at;
        let ty = &self.types[at];
        let all = of_type(contents, at).filter(|(n, c)| ty.subscription.covers(at, *n, *c));
        if !all.eq(response.resources.iter().copied())
            || response.entries().any(|(_, c)| c.is_none())
        {
            return Err("it does not contain exactly the published resources (C-124)".to_owned());
        }
        if ty.claims_all(at, contents) {
            return Err("the client already has this version (C-086)".to_owned());
        }
        let exists = |number: &usize| contents.contains_key(&(at, *number));
        let is_requested = |number: &usize| exists(number) || changed.contains(number);
        let is_required =
            ty.all_allowed || ty.response_required || ty.allowed.iter().any(is_requested);
        if !is_required && (changed.is_empty() || !response.changed) {
            return Err("nothing changed and nothing was requested".to_owned());
        }
        let mut touched: BTreeSet<_> = changed.clone();
        touched.extend(ty.batches.iter().flat_map(Batch::members));
        let fresh = response
            .resources
            .iter()
            .filter(|(n, _)| touched.contains(n));
        let fresh = fresh.copied().collect();
        // A NACK of a response that was requested as a whole applies to all its resources.
        if ty.all_allowed {
            touched.extend(response.resources.iter().map(|(n, _)| n));
        }
        let content = |n: usize| response.resources.iter().find(|r| r.0 == n).map(|r| r.1);
        Ok((
            fresh,
            touched.into_iter().map(|n| (n, content(n))).collect(),
        ))
    }

    fn check_partial(
        &self,
        response: &ModelResponse,
        entries: &Touched,
        changed: &BTreeSet<usize>,
        (generation, contents): (u64, &Contents),
    ) -> Result<(Vec<(usize, Content)>, Touched), String> {
        let at = response.at;
        let ty = &self.types[at];
        if self.rules.variant == Variant::Sotw && entries.values().any(Option::is_none) {
            return Err("a SotW response contains a removal".to_owned());
        }
        // The parts of an earlier response are sent before the one to a request.
        let is_required = ty.response_required || (!self.rules.unsplit && ty.all_allowed);
        let may_be_empty = self.rules.variant == Variant::Delta && is_required;
        if entries.is_empty() && !may_be_empty {
            return Err("the response is empty".to_owned());
        }
        // Endpoints follow new clusters in any case.
        let again = entries
            .keys()
            .all(|n| ty.required.get(n) == Some(&Required::Resent));
        if ty.claims_all(at, contents) && !again {
            return Err("the client already has this version (C-086)".to_owned());
        }
        let returned = entries.keys().filter(|n| ty.has_returned(n, generation));
        let returned: BTreeSet<_> = returned.copied().collect();
        let is_hit = |batch: &&Batch| {
            let mut changed = changed
                .iter()
                .chain(&returned)
                .filter(|n| batch.contains(**n));
            changed.any(|n| !self.rules.unsplit || entries.contains_key(n))
        };
        let hit: Vec<_> = ty.batches.iter().filter(is_hit).collect();
        // A response to a change may be split: suspects follow separately.
        let mut sent_or_changed = changed.iter().chain(entries.keys());
        let follow = sent_or_changed.any(|n| ty.suspects.has(*n));
        let changed = changed.iter().filter(|n| entries.contains_key(n));
        let changed: BTreeSet<_> = changed.copied().collect();
        self.check_invalid(response)?;
        for (number, content) in entries {
            self.check_name(at, *number, *content, contents)?;
            let is_required = ty.allows(*number, *content) || ty.may_repair(*number);
            let released = ty.batches.iter().filter(|batch| batch.released);
            let mut hit = released.chain(hit.iter().copied());
            let is_nacked_with = hit.any(|batch| batch.contains(*number));
            if !is_required
                && !is_nacked_with
                && !returned.contains(number)
                && !changed.contains(number)
            {
                return Err(format!("{number} is sent without a reason"));
            }
            if !is_required && !is_nacked_with && !response.changed && !ty.begins {
                return Err(format!("{number} was not requested"));
            }
        }
        let is_news = !changed.is_empty() || !returned.is_empty() || follow;
        if self.rules.unsplit && response.changed && !is_news {
            return Err("nothing of it changed".to_owned());
        }
        if let Some(number) = self
            .rules
            .unsplit
            .then(|| self.left_behind(at, &hit, entries, (&changed, &returned), contents))
            .flatten()
        {
            return Err(format!(
                "{number} was NACKed with a changed resource, and is not sent with it (C-197)"
            ));
        }
        let fresh = response.resources.iter();
        let fresh = fresh.filter(|(n, _)| changed.contains(n) || ty.is_suspect(*n));
        let fresh = fresh.copied().collect();
        let mut touched = entries.clone();
        touched.retain(|number, _| !response.missing.contains(number));
        for content in touched.values_mut() {
            *content = content.filter(|content| !self.is_removal(at, *content));
        }
        Ok((fresh, touched))
    }

    /// Whether a resource that the client NACKed alone is in a response of its own.
    fn check_invalid(&self, response: &ModelResponse) -> Result<(), String> {
        let suspects = &self.types[response.at].suspects;
        let mut resources = response.resources.iter();
        let is_invalid = |(number, content): &(usize, Content)| {
            !self.is_removal(response.at, *content) && suspects.is_alone(*number)
        };
        match response.resources.len() > 1 && resources.any(is_invalid) {
            true => Err("an invalid resource is sent with others (C-197)".to_owned()),
            false => Ok(()),
        }
    }

    /// Whether the content of a name is correct and the client subscribes to it.
    fn check_name(
        &self,
        at: usize,
        number: usize,
        content: Option<Content>,
        contents: &Contents,
    ) -> Result<(), String> {
        let ty = &self.types[at];
        let is_unsubscribed = ty.required.get(&number) == Some(&Required::Unsubscribed);
        if let Some(content) = content {
            return match ty.subscription.covers(at, number, content) {
                true => Ok(()),
                false => Err(format!("{number} is not subscribed (C-151)")),
            };
        }
        let exists = contents.get(&(at, number));
        if exists.is_some_and(|content| ty.subscription.covers(at, number, *content)) {
            return Err(format!("{number} is removed, but exists"));
        }
        if !ty.subscription.covers_name(number) {
            return Err(format!("{number} is not subscribed (C-151)"));
        }
        match KINDS[at].missing {
            Missing::Unreported if !is_unsubscribed => {
                Err(format!("{number} is removed, but the type has no removals"))
            }
            _ => Ok(()),
        }
    }

    /// A name that was NACKed together with a changed one, and is not sent with it.
    fn left_behind(
        &self,
        at: usize,
        hit: &[&Batch],
        entries: &Touched,
        (changed, returned): (&BTreeSet<usize>, &BTreeSet<usize>),
        contents: &Contents,
    ) -> Option<usize> {
        let ty = &self.types[at];
        // In types without removals, a removed resource is no change. A client that unsubscribes from it gets only this
        // name.
        let is_change = |n: &&usize| {
            let is_removed = !contents.contains_key(&(at, **n));
            let is_unsubscribed = ty.required.get(*n) == Some(&Required::Unsubscribed);
            !(is_removed && is_unsubscribed) || self.sends_removals(at)
        };
        let counts = |batch: &&&Batch| {
            let mut news = changed.iter().chain(returned).filter(is_change);
            news.any(|n| batch.contains(*n))
        };
        let hit = hit.iter().filter(counts);
        let mut members = hit.flat_map(|batch| batch.members());
        members.find(|number| {
            let exists = contents.get(&(at, *number));
            let exists = exists.filter(|content| ty.subscription.covers(at, *number, **content));
            let is_reported = self.sends_removals(at) && ty.subscription.covers_name(*number);
            (exists.is_some() || is_reported) && !entries.contains_key(number)
        })
    }

    /// Whether a resource is the error that it does not exist, which the response also reports as a removal (C-366).
    fn is_removal(&self, at: usize, content: Content) -> bool {
        content.quality == Quality::NotFound && self.sends_removals(at)
    }

    pub(super) fn sends_removals(&self, at: usize) -> bool {
        match self.rules.variant {
            Variant::Sotw => KINDS[at].full_state,
            _ => KINDS[at].missing != Missing::Unreported,
        }
    }

    fn record(
        &mut self,
        response: &ModelResponse,
        (generation, contents): (u64, &Contents),
        touched: Touched,
        full_state: bool,
    ) {
        let whole = self.rules.unsplit || full_state;
        let ty = &mut self.types[response.at];
        ty.newest = Some(response.nonce);
        ty.unacked = super::Unacked::default();
        ty.claimed = None;
        ty.response_required = false;
        ty.had_resources = false;
        ty.require_suspects(response.at, contents);
        // Suspects may be sent before the response to a request.
        let mut resources = response.resources.iter();
        let apart = !response.resources.is_empty() && resources.all(|(n, _)| ty.suspects.has(*n));
        if !apart {
            let required: Vec<_> = ty.required.keys().copied().collect();
            required
                .into_iter()
                .for_each(|number| ty.suspects.set_due(response.at, number, contents));
        }
        if whole && !apart {
            ty.all_allowed = false;
            ty.begins = false;
        }
        if full_state {
            ty.states.clear();
            ty.allowed.clear();
            ty.required.clear();
        }
        for (number, content) in response.entries() {
            ty.states.insert(number, ClientState::of(content));
            ty.silently_removed.remove(&number);
            // Parts that were made before the request are sent before the response to it.
            if whole {
                ty.allowed.remove(&number);
            }
            match touched.get(&number) {
                Some(Some(_)) => ty.suspects.sent(number, response.nonce),
                // A removal is never invalid.
                _ => ty.suspects.forget(number),
            }
            ty.required.remove(&number);
        }
        // This responds to the request. A client that has the virtual host keeps it until its removal is reported.
        let missing = response.missing.iter();
        ty.silently_removed
            .extend(missing.map(|number| (*number, generation)));
        for number in touched.keys() {
            ty.last_response.insert(*number, response.nonce);
        }
        // The removal of an unsubscribed name may be reported.
        ty.prune(response.at);
        ty.clear(&touched);
        ty.in_flight.push_back(Sent {
            nonce: response.nonce,
            version: response.version.clone(),
            touched,
            acked: false,
            is_optional: false,
        });
    }

    /// Endpoints of new and changed clusters are sent again after these clusters, requested or not (C-260).
    fn require_endpoints(&mut self, nonce: u64, fresh: &[(usize, Content)]) {
        if !self.rules.aggregated {
            return;
        }
        for (number, content) in fresh {
            let Some(child) = assignment(*number, *content) else {
                continue;
            };
            self.types[CDS].children.push((child, nonce));
            let endpoints = &mut self.types[EDS];
            if endpoints.subscription.requested && endpoints.subscription.covers_name(child) {
                endpoints.allowed.insert(child);
                endpoints.required.entry(child).or_insert(Required::Resent);
            }
        }
    }
}

impl TypeState {
    fn release(&mut self, changed: &BTreeSet<usize>) {
        for batch in &mut self.batches {
            batch.released |= changed.iter().any(|n| batch.contains(*n));
        }
    }

    /// Names whose published content the client does not have.
    pub(super) fn changed(&self, at: usize, contents: &Contents) -> BTreeSet<usize> {
        let published: BTreeMap<_, _> = of_type(contents, at)
            .filter(|(n, c)| self.subscription.covers(at, *n, *c))
            .collect();
        let new = published
            .iter()
            .filter(|(n, c)| self.states.get(n) != Some(&ClientState::Has(**c)));
        let had = self.states.iter().filter(|(_, state)| !state.is_absent());
        let removed = had.filter(|(n, _)| !published.contains_key(n));
        new.map(|(n, _)| *n)
            .chain(removed.map(|(n, _)| *n))
            .collect()
    }
}
