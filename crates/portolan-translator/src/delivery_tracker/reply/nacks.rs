//! Decides which results the [NACK of a resource](NackedResource) concerns.

use std::collections::BTreeMap;
use std::sync::Mutex;

use portolan_core::internal::nack_text::NackText;
use portolan_core::internal::{ClientProgress, FinalNack, NackedResource, lock};
use portolan_core::{Generation, Name, TypeUrl};

use super::answered::of_types;
use super::part_output::{Culprit, PartContext, PartOutput, Place, Window};
use crate::delivery_tracker::wait::outcome::Rejection;
use crate::resource_types::Key;

/// The role of a part's output in a NACK that keeps it from a client.
pub(super) enum NackAttribution<'a> {
    Caused(Nack<'a>),
    /// Another result can be the cause. The NACK is `None` if its message is unknown, or may concern another tenant's member.
    Suspected(Option<Nack<'a>>),
}

/// A NACKed resource.
#[derive(Clone, Copy)]
pub(super) struct Nack<'a> {
    url: &'a TypeUrl,
    history: &'a NackedResource,
}

impl<'a> Nack<'a> {
    fn of(progress: &'a ClientProgress, url: &TypeUrl, name: &Name) -> Option<Self> {
        let of_type = progress.of_type(url)?;
        Some(Self {
            url: &of_type.url,
            history: of_type.nacked.get(name)?,
        })
    }

    pub(super) fn rejection(self) -> Rejection {
        let message = self.history.message.clone().unwrap_or_default();
        Rejection::new(self.url.clone(), message)
    }

    /// Whether the NACK is the client's last word on the results of the publication `since`. Until the client has answered a
    /// correction, the NACK of the earlier version still counts. `has_settled` is whether the stream has settled on `since`.
    pub(super) fn is_final(
        self,
        since: Generation,
        has_settled: bool,
        context: &dyn PartContext,
    ) -> bool {
        let history = self.history;
        let is_doubted = history.doubted_after.is_some_and(|known| known < since);
        if is_doubted || history.may_be_retried {
            return false;
        }
        let has_nacked_results = match &history.substitute {
            Some(steered) => context.is_in(steered),
            None => history.newest >= Some(since),
        };
        has_settled || has_nacked_results
    }

    /// Whether a change of this publication is in the NACKed version, and not in the one that the client keeps.
    fn has_change_of(self, publication: Generation) -> bool {
        self.history.acked < Some(publication) && Some(publication) <= self.history.newest
    }

    /// Whether the message is known, and no other resource can have caused it.
    fn is_own(self) -> bool {
        self.history.is_cause && self.history.message.is_some()
    }

    /// The publications among which the client began to reject the resource.
    fn window(self) -> Window {
        Window {
            after: self.history.kept.map(|turn| turn.generation),
            through: self.history.first.generation,
        }
    }

    /// Whether the NACK also concerns this version of the culprit. Say its tenant has corrected it, and another tenant has made the same
    /// mistake meanwhile. The message is then equal, but no longer its own.
    fn still_blames(self, place: &Place, context: &dyn PartContext) -> bool {
        let mut window = self.window();
        if place.since <= window.through {
            return true;
        }
        window.through = place.since.max(self.history.newest.unwrap_or_default());
        context.culprit(&place.piece.key(), window).member == place.piece.member
    }
}

/// The NACK of a resource of the part's output, or of one that has its value outside of named pieces. `has_settled` is whether the
/// stream has settled on the result.
pub(super) fn of_output<'a>(
    progress: &'a ClientProgress,
    output: &PartOutput<'_>,
    has_settled: bool,
) -> Option<NackAttribution<'a>> {
    let mut affected = Vec::new();
    for resource in output.resources {
        let Some(nack) = Nack::of(progress, resource.type_url(), resource.name()) else {
            continue;
        };
        // `newest` advances only with a turn. The stream has none if a part changes only resources to which it does not subscribe,
        // but it then counts as settled on the result.
        let is_this_version = has_settled || nack.history.newest >= Some(output.since);
        // An unchanged resource can be a suspect just because a SotW response repeats it. The client still has it.
        let has_changed = Some(output.since) > nack.history.acked;
        if is_this_version && (nack.history.is_cause || has_changed) {
            affected.push(nack);
        }
    }
    for Place { piece, since } in output.places.iter().flatten() {
        // `of_member` handles the named pieces.
        if piece.member.is_none()
            && let Some(nack) = Nack::of(progress, &piece.type_url, &piece.name)
            && nack.has_change_of(*since)
        {
            affected.push(nack);
        }
    }
    if let Some(nack) = affected.iter().find(|nack| nack.is_own()) {
        return Some(NackAttribution::Caused(*nack));
    }

    // Without places, the value can be in each resource of its consumers. It is not known to be in any, so it is at most a suspect.
    if output.places.is_none() {
        for of_type in of_types(progress, output.consumers) {
            let url = &of_type.url;
            let nacks = of_type.nacked.values().map(|history| Nack { url, history });
            affected.extend(nacks.filter(|nack| nack.has_change_of(output.since)));
        }
    }
    let first = *affected.first()?;
    let has_message = first.history.message.is_some();
    Some(NackAttribution::Suspected(has_message.then_some(first)))
}

/// The NACK that keeps the value in a named virtual host or filter chain from the client.
pub(super) fn of_member<'a>(
    progress: &'a ClientProgress,
    place: &Place,
    culprits: &Culprits,
    context: &dyn PartContext,
) -> Option<NackAttribution<'a>> {
    let piece = &place.piece;
    let host = piece.member.as_ref()?;
    let nack = Nack::of(progress, &piece.type_url, &piece.name)?;
    let culprit = culprits.find(piece.key(), nack, context);
    let mut kept = culprit.after;
    if let Some(last) = nack.history.waiting_hosts.get(host) {
        kept = kept.min(last.map(|turn| turn.generation));
    }
    if Some(place.since) <= kept {
        // The client has this value in the version that it keeps.
        return None;
    }
    if nack.is_own() && culprit.member == piece.member && nack.still_blames(place, context) {
        return Some(NackAttribution::Caused(nack));
    }
    // The client NACKs the whole resource, perhaps for the member of another tenant. That message must stay out of this status.
    Some(NackAttribution::Suspected(None))
}

/// Whether a NACK that no turn has followed can concern the part's output.
pub(super) fn may_concern(nack: &FinalNack, output: &PartOutput<'_>) -> bool {
    let text = nack.message.as_deref().map(NackText::read);
    let list = text.filter(NackText::is_complete);
    let may_be_invalid = |url: &TypeUrl, name: &str| {
        *url == nack.type_url && list.as_ref().is_none_or(|list| list.lists(name))
    };
    let mut resources = output.resources.iter();
    if resources.any(|resource| may_be_invalid(resource.type_url(), resource.name())) {
        return true;
    }
    let Some(places) = &output.places else {
        return output.consumers.contains(&nack.type_url);
    };
    let mut pieces = places.iter().map(|place| &place.piece);
    pieces.any(|piece| may_be_invalid(&piece.type_url, &piece.name))
}

/// The translator's final answers about the NACKs of a stream, each with the first turn of its NACK. The translator's log of changes has
/// a limit, so it could not repeat them later.
#[derive(Debug, Default)]
pub(super) struct Culprits(Mutex<BTreeMap<Key, (u64, Culprit)>>);

impl Culprits {
    /// Forgets the NACKs that have ended, or have got another reason.
    pub(super) fn retain(&self, progress: Option<&ClientProgress>) {
        lock(&self.0).retain(|(url, name), (turn, _)| {
            let nack = progress.and_then(|progress| Nack::of(progress, url, name));
            nack.is_some_and(|nack| nack.history.first.turn == *turn)
        });
    }

    fn find(&self, key: Key, nack: Nack<'_>, context: &dyn PartContext) -> Culprit {
        if let Some((_, known)) = lock(&self.0).get(&key) {
            return known.clone();
        }
        let window = nack.window();
        let mut culprit = context.culprit(&key, window);
        if let Some((host, other_hosts)) = nack.history.released_hosts.split_first() {
            let is_window_empty = culprit.after.is_none();
            let is_only_change = is_window_empty || culprit.member.as_ref() == Some(host);
            let is_only_suspect = is_only_change && other_hosts.is_empty();
            culprit.member = is_only_suspect.then(|| host.clone());
            culprit.after = window.after;
        }
        if culprit.is_final {
            let first_turn = nack.history.first.turn;
            lock(&self.0).insert(key, (first_turn, culprit.clone()));
        }
        culprit
    }
}
