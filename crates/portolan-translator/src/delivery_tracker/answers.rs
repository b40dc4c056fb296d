//! The answers of a stream that has not settled, or that rejects a resource.
//!
//! A settlement needs all resources of a publication, and so never comes while neighbours keep changing. The status of a part needs
//! only its own resources. The session's [record](DeliveryRecord) describes one moment, and this module adds since when.
//!
//! Say a stream has settled on publication 4, and its record for 5 has the delayed route configuration `r` and the rejected cluster `c`.
//! Then the client has answered 5, except that it has `r` only as of 4. It began to reject `c` after 4, through 5.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use portolan_core::{
    Blame, DeliveryRecord, Generation, Name, RejectedResource, Snapshot, TurnEnd, TypeUrl,
};
use portolan_references::pieces::Piece;

use super::Rejection;
use super::nacks::Subject;
use crate::tracked::{Key, Types};

/// A piece that the value of a part can be in.
#[derive(Debug)]
pub(crate) struct Place {
    pub(crate) piece: Piece,
    /// The first publication in which the piece has the value.
    pub(crate) since: Generation,
}

/// The publications among which a node began to reject a resource.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    /// The last publication before them.
    pub(crate) after: Option<Generation>,
    pub(crate) through: Generation,
}

/// The cause of a NACK within a resource.
#[derive(Clone, Debug)]
pub(crate) struct Culprit {
    /// `None` if it can be one of several.
    pub(crate) member: Option<Name>,
    /// The last publication of which the node has the resource.
    pub(crate) after: Option<Generation>,
    /// Whether all publications of the window were known.
    pub(crate) is_final: bool,
}

/// The translator's knowledge of the results that a status counts.
pub(crate) trait Evidence {
    /// Whether parts name their pieces, so that a status must not have the NACK of another part.
    fn has_names(&self) -> bool;
    fn is_withheld_from(&self, node: &str) -> bool;
    /// Whether a snapshot that steering has chosen contains the results.
    fn is_in(&self, served: &Snapshot) -> bool;
    fn culprit(&self, resource: &Key, window: Window) -> Culprit;
}

/// A NACK keeps a result from a client.
pub(super) enum Concern<'a> {
    Caused(&'a Rejection),
    /// Another result can be the cause. The message is `None` if it is unknown.
    Suspected(Option<&'a Rejection>),
}

#[derive(Debug, Default)]
pub(super) struct Answers {
    /// The newest publication that the client has answered, except for `behind`.
    generation: Option<Generation>,
    /// The types and single resources of that publication that the client lacks, each with the last one in which it did not.
    behind: BTreeMap<(TypeUrl, Option<Name>), Option<Generation>>,
    /// The snapshot that the client has ACKed, if steering withholds the model.
    pub(super) steered: Option<Snapshot>,
    rejected: BTreeMap<Key, Rejected>,
}

/// The history of a rejected resource.
#[derive(Debug)]
struct Rejected {
    window: Window,
    /// The last publication of which the client has the resource. `None` if it has NACKed the first version that it got.
    acked: Option<Generation>,
    /// The last publication that is known to have a NACKed version.
    newest: Option<Generation>,
    /// `None` if its message is unknown.
    rejection: Option<Rejection>,
    /// Otherwise the message can belong to another resource of the response.
    is_cause: bool,
    /// Kept, because the log of the changes has a limit.
    culprit: OnceLock<Culprit>,
}

/// One record of a stream, with its circumstances.
pub(super) struct Report<'a> {
    pub(super) generation: Generation,
    pub(super) turn: &'a TurnEnd<'a>,
    pub(super) record: &'a DeliveryRecord,
    /// The types of which the client has ACKed any response.
    pub(super) acked_types: Types,
}

impl Answers {
    /// The client has settled on this publication.
    pub(super) fn settled(&mut self, generation: Option<Generation>) {
        self.generation = generation;
        self.steered = None;
        self.behind.clear();
    }

    /// Returns whether the client may have lost a result that it had.
    pub(super) fn answered(&mut self, report: &Report<'_>) -> bool {
        let Report { turn, record, .. } = report;
        let rejects_more = self.note_rejected(report);
        if turn.lacks_model {
            match turn.nacked {
                Some([]) => self.steered = Some(turn.permitted.clone()),
                Some(_) => self.steered = None,
                None => {}
            }
            return true;
        }

        let mut lacking = Vec::new();
        for url in &record.unanswered {
            lacking.push((url.clone(), None));
        }
        for (url, name) in &record.delayed_updates {
            lacking.push((url.clone(), Some(name.clone())));
        }
        for (url, name) in self.behind.keys() {
            // The client has not answered a resource that was delayed until now.
            if record.unanswered.contains(url) {
                lacking.push((url.clone(), name.clone()));
            }
        }
        let mut behind = BTreeMap::new();
        for (url, name) in lacking {
            let last = self.has_through(&url, name.as_ref());
            behind.insert((url, name), last);
        }

        self.behind = behind;
        self.generation = Some(report.generation);
        self.steered = None;
        rejects_more
    }

    pub(super) fn is_rejecting(&self) -> bool {
        !self.rejected.is_empty()
    }

    /// Returns whether a resource is rejected anew, or for another reason.
    fn note_rejected(&mut self, report: &Report<'_>) -> bool {
        let Report { turn, record, .. } = report;
        let mut earlier = std::mem::take(&mut self.rejected);
        let mut rejects_more = false;
        for resource in &record.rejected {
            let key = (resource.type_url.clone(), resource.name.clone());
            if resource.blame == Blame::Applied {
                if !turn.lacks_model {
                    earlier.remove(&key);
                }
                continue;
            }
            let mut new = self.newly_rejected(resource, report);
            let rejected = match earlier.remove(&key) {
                None => {
                    rejects_more = true;
                    new
                }
                // Another message has another cause. That of a response with several resources could belong to any of them.
                Some(old) if new.is_cause && old.rejection != new.rejection => {
                    rejects_more = true;
                    new.window.after = old.window.after;
                    new.acked = old.acked;
                    new
                }
                Some(mut old) => {
                    old.is_cause |= new.is_cause;
                    // A change of an unanswered type may not have been sent yet.
                    if !record.unanswered.contains(&resource.type_url) {
                        old.newest = old.newest.max(new.newest);
                    }
                    old
                }
            };
            self.rejected.insert(key, rejected);
        }
        // A NACK lasts until the client has answered the next version, or while a failed rollout keeps that from it.
        earlier.retain(|(url, _), _| turn.lacks_model || record.unanswered.contains(url));
        self.rejected.append(&mut earlier);
        rejects_more
    }

    fn newly_rejected(&self, resource: &RejectedResource, report: &Report<'_>) -> Rejected {
        let url = &resource.type_url;
        let after = self.has_through(url, Some(&resource.name));
        let mut through = report.generation;
        if report.turn.lacks_model {
            // A rollout sends a model before the publication with it exists.
            through = through.next();
        }
        // A client settles before it has requested all types, or the routes of a new listener.
        let had_resource = after < Some(through) && report.acked_types.contains(url);
        let message = resource.message.as_deref();
        Rejected {
            window: Window { after, through },
            acked: after.filter(|_| had_resource),
            newest: resource.is_published.then_some(report.generation),
            rejection: message.map(|message| Rejection::new(url.clone(), message)),
            is_cause: resource.blame == Blame::Invalid,
            culprit: OnceLock::new(),
        }
    }

    /// The last publication in which the client has answered a resource, or a type.
    fn has_through(&self, url: &TypeUrl, name: Option<&Name>) -> Option<Generation> {
        let keys = [None, name.cloned()].map(|name| (url.clone(), name));
        let behind = keys.iter().filter_map(|key| self.behind.get(key).copied());
        behind.min().unwrap_or(self.generation)
    }

    /// Whether the client has answered the resources of a result. It has ACKed a response of each of the `acked_types`.
    pub(super) fn cover(&self, subject: &Subject<'_>, acked_types: Types) -> bool {
        if self.generation < Some(subject.since) {
            return false;
        }
        let has_unanswered_type = self.behind.keys().any(|(_, name)| name.is_none());
        let has = |url: &TypeUrl, name: &Name, since: Generation| {
            // A client that has just started requests its routes only after it has answered its clusters.
            let is_starting = has_unanswered_type && !acked_types.contains(url);
            !is_starting && self.has_through(url, Some(name)) >= Some(since)
        };
        for own in subject.resources {
            if !has(own.type_url(), own.name(), subject.since) {
                return false;
            }
        }
        if let Some(places) = &subject.places {
            let mut places = places.iter();
            return places.all(|place| has(&place.piece.type_url, &place.piece.name, place.since));
        }
        // Without places, the value can be in each resource of its consumers.
        let may_lack_value = |((url, _), last): (&(TypeUrl, _), &Option<Generation>)| {
            subject.consumers.contains(url) && *last < Some(subject.since)
        };
        !has_unanswered_type && !self.behind.iter().any(may_lack_value)
    }

    /// The NACK of a resource of the subject, or of one that has its value outside of named pieces. `has_settled` is whether the
    /// stream has settled on the result.
    pub(super) fn concern(&self, subject: &Subject<'_>, has_settled: bool) -> Option<Concern<'_>> {
        if self.rejected.is_empty() {
            return None;
        }
        let mut affected = Vec::new();
        for own in subject.resources {
            let Some(rejected) = self.rejected.get(&Piece::of(own).key()) else {
                continue;
            };
            // The stream is not woken if a part changes only resources to which it does not subscribe.
            let is_this_version = has_settled || rejected.newest >= Some(subject.since);
            let has_changed = Some(subject.since) > rejected.acked;
            if is_this_version && (rejected.is_cause || has_changed) {
                affected.push(rejected);
            }
        }
        for place in subject.places.iter().flatten() {
            if place.piece.member.is_none()
                && let Some(rejected) = self.rejected.get(&place.piece.key())
                && rejected.has_change_of(place.since)
            {
                affected.push(rejected);
            }
        }
        for rejected in &affected {
            if let Some(rejection) = rejected.own_rejection() {
                return Some(Concern::Caused(rejection));
            }
        }

        // Without places, the value can be in each resource of its consumers, but is not known to be in any.
        if subject.places.is_none() {
            for ((url, _), rejected) in &self.rejected {
                if subject.consumers.contains(url) && rejected.has_change_of(subject.since) {
                    affected.push(rejected);
                }
            }
        }
        Some(Concern::Suspected(affected.first()?.rejection.as_ref()))
    }

    /// The NACK that keeps the value in a named piece from the client.
    pub(super) fn concern_of_member(
        &self,
        place: &Place,
        evidence: &dyn Evidence,
    ) -> Option<Concern<'_>> {
        let key = place.piece.key();
        let rejected = self.rejected.get(&key)?;
        let culprit = match rejected.culprit.get() {
            Some(known) => known.clone(),
            None => evidence.culprit(&key, rejected.window),
        };
        if culprit.is_final {
            rejected.culprit.get_or_init(|| culprit.clone());
        }
        if Some(place.since) <= culprit.after {
            // The client has this value in the version that it keeps.
            return None;
        }
        match rejected.own_rejection() {
            Some(rejection) if culprit.member == place.piece.member => {
                Some(Concern::Caused(rejection))
            }
            _ => Some(Concern::Suspected(None)),
        }
    }
}

impl Rejected {
    /// Whether a change of this publication is in the NACKed version, and not in the one that the client keeps.
    fn has_change_of(&self, publication: Generation) -> bool {
        self.acked < Some(publication) && Some(publication) <= self.newest
    }

    /// The NACK, if no other resource can have caused it.
    fn own_rejection(&self) -> Option<&Rejection> {
        self.rejection.as_ref().filter(|_| self.is_cause)
    }
}
